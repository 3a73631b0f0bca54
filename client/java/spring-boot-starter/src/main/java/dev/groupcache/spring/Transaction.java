// The evictions and results that wait for the end of a transaction.
package dev.groupcache.spring;

import dev.groupcache.SourceView;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** It is thread-safe, because the future of a method can complete on any thread, even after the transaction. */
final class Transaction {
    /** Results beyond these bounds are left to later calls. */
    private static final int MAX_RESULTS = 1_000;

    private static final int MAX_RESULT_BYTES = 16 << 20;

    private record Place(CacheStore store, String key) {}

    private record Result(Location at, Entry.Encoded value, SourceView view) {}

    private final Transaction outer;
    private final Map<CacheStore, Eviction> evictions = new LinkedHashMap<>();
    private final Map<Place, Result> results = new LinkedHashMap<>();
    private long resultBytes;
    private boolean ended;

    /** The outer transaction is the suspended one, or null. */
    Transaction(Transaction outer) {
        this.outer = outer;
    }

    synchronized boolean hasEvicted(CacheStore store, String key) {
        for (Eviction eviction : evictions.values()) {
            if (eviction.covers(key) && eviction.store().sharesGroupWith(store)) {
                return true;
            }
        }
        return outer != null && outer.hasEvicted(store, key);
    }

    /** Returns false if the transaction has ended, so that the caller must send the eviction. */
    synchronized boolean defer(Eviction eviction) {
        // The outer one sends it again: it may belong to another database, which then has the change.
        if (outer != null) {
            outer.defer(eviction);
        }
        if (ended) {
            return false;
        }
        Eviction earlier = evictions.get(eviction.store());
        if (earlier == null) {
            evictions.put(eviction.store(), eviction.copy());
        } else {
            earlier.add(eviction);
        }
        return true;
    }

    synchronized void offerAfterCommit(CacheStore store, Location at, Entry.Encoded value, SourceView view) {
        if (!ended && results.size() < MAX_RESULTS && resultBytes + value.bytes().length <= MAX_RESULT_BYTES) {
            results.put(new Place(store, at.key()), new Result(at, value, view));
            resultBytes += value.bytes().length;
        }
    }

    /** For a rollback, also to a savepoint: they may have rows that never existed for others. */
    synchronized void dropResults() {
        results.clear();
        resultBytes = 0;
    }

    /** Sends the evictions, and offers the results that were not dropped. Only the first call does. */
    CompletableFuture<Void> end(Execution execution) {
        synchronized (this) {
            if (ended) {
                return Execution.done();
            }
            ended = true;
        }
        List<CompletableFuture<Void>> sent = new ArrayList<>();
        for (Eviction eviction : evictions.values()) {
            sent.add(eviction.send(execution));
        }
        results.forEach(this::offer);
        return CompletableFuture.allOf(sent.toArray(CompletableFuture<?>[]::new));
    }

    private void offer(Place place, Result result) {
        if (hasEvicted(place.store(), place.key())) {
            return;
        }
        if (outer == null) {
            place.store().offer(result.at(), result.value(), result.view());
        } else {
            // If the outer one belongs to another database, the result may have its uncommitted rows.
            outer.offerAfterCommit(place.store(), result.at(), result.value(), result.view());
        }
    }
}
