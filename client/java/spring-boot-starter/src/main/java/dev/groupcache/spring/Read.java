// One call's lookup of one key in one cache and, after a miss, the way of its result into that cache.
package dev.groupcache.spring;

import dev.groupcache.LoadAttempt;
import dev.groupcache.LoadOutcome;
import dev.groupcache.Lookup;
import dev.groupcache.SourceView;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.springframework.cache.Cache.ValueWrapper;
import org.springframework.cache.support.SimpleValueWrapper;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A result is stored through a load attempt or offered with its view, never set, so it cannot undo an eviction. */
final class Read {
    /** A load ends a round trip after its attempt, unless its node hangs. */
    private static final int LOAD_END_MILLIS = 2_000;

    /** An offer can take as long as another caller's load, which is not worth waiting for. */
    private static final int OFFER_MILLIS = 250;

    private final CacheStore store;
    // Null if nothing can be cached for the key.
    private final Location at;
    private final Scope scope;
    private final EnclosingLoads enclosing;
    private final ReturnType type;

    private volatile LoadAttempt<Entry> attempt;
    private volatile SourceView offerView;
    private volatile String unsavedEdit;
    private volatile Entry.Encoded encodedBeforeCommit;
    private volatile boolean closed;

    Read(CacheStore store, Optional<Location> at, Scope scope, EnclosingLoads enclosing, ReturnType type) {
        this.store = store;
        this.at = at.orElse(null);
        this.scope = scope;
        this.enclosing = enclosing;
        this.type = type;
    }

    /** After a miss, other callers may be waiting for this one, so it must store, release or close. */
    CompletableFuture<Optional<ValueWrapper>> findOrAwait(Execution execution) {
        if (bypasses() || !scope.mayWait() || scope.hasUnknownAge()) {
            return find(execution);
        }
        return store.lookup(at, enclosing.depth(), execution)
                .thenApply(lookup -> counted(lookup.flatMap(this::accept)));
    }

    /** Never waits for a load, and starts none. */
    CompletableFuture<Optional<ValueWrapper>> find(Execution execution) {
        if (bypasses()) {
            return CompletableFuture.completedFuture(counted(Optional.empty()));
        }
        return store.peek(at, execution).thenApply(entry -> {
            Optional<ValueWrapper> hit = entry.flatMap(this::usable);
            if (hit.isEmpty()) {
                checkForUnsavedEdits();
                offerView = scope.kind() == Scope.Kind.NONE ? SourceView.begin() : scope.view();
            }
            return counted(hit);
        });
    }

    /** Adds this key if this call is loading it. */
    EnclosingLoads within(EnclosingLoads outer) {
        return attempt == null ? outer : outer.with(store, at.key());
    }

    /**
     * Lets the application's serializer load lazy associations. The commit of a transaction that writes can still
     * change the value, such as an entity's version, so then it is encoded again afterward.
     */
    void encodeBeforeCommit(Object value) {
        if (at != null && at.codec().isAdopted()) {
            encodedBeforeCommit = store.encodeValue(at, value, type.value())
                    .filter(encoded -> TransactionSynchronizationManager.isCurrentTransactionReadOnly())
                    .orElse(null);
        }
    }

    CompletableFuture<Void> store(Object value, Execution execution) {
        if (closed) {
            return Execution.done();
        }
        if (attempt != null) {
            Optional<Entry.Encoded> encoded = encode(value);
            if (encoded.isEmpty()) {
                return release(execution);
            }
            if (store.complete(at, attempt, encoded.get(), scope.view()) || attempt.isDirect()) {
                return awaitAnswer(execution);
            }
            return awaitEnd(store.offerLate(at, encoded.get(), offerView), OFFER_MILLIS, execution);
        }
        if (scope.kind() == Scope.Kind.ENDING) {
            return Execution.done();
        }
        if (scope.hasUnknownAge()) {
            store.counts().notCached("it was read in a transaction or persistence context of unknown age");
            return Execution.done();
        }
        if (unsavedEdit != null) {
            store.counts().notCached("its persistence context has an unsaved edit of " + unsavedEdit);
            return Execution.done();
        }
        if (offerView == null) {
            return Execution.done();
        }
        return encode(value).map(encoded -> offer(encoded, execution)).orElseGet(Execution::done);
    }

    /** Unless a result was stored, each waiting caller now runs its own method. */
    CompletableFuture<Void> release(Execution execution) {
        if (attempt == null || !store.release(attempt)) {
            return Execution.done();
        }
        return awaitAnswer(execution);
    }

    /**
     * Reports that the method has thrown, which leaves the entry in place. Returns the value that the group still
     * serves, as during a refresh. Without one, each waiting caller runs its own method.
     */
    CompletableFuture<Optional<ValueWrapper>> recover(Throwable error, Execution execution) {
        if (attempt == null) {
            return CompletableFuture.completedFuture(Optional.empty());
        }
        // Other processes get the text, and the exception's own may have data of this caller.
        attempt.fail(
                new IllegalStateException("the method threw " + error.getClass().getName()));
        CompletableFuture<Optional<Entry>> served =
                attempt.servedValue().completeOnTimeout(Optional.empty(), LOAD_END_MILLIS, TimeUnit.MILLISECONDS);
        return execution.resume(served).thenApply(entry -> {
            if (entry.isEmpty() || !(error instanceof Exception)) {
                return Optional.empty();
            }
            store.counts()
                    .warnOnce(
                            "a method threw " + error.getClass().getName() + " while the group had a value",
                            error.getMessage());
            return usable(entry.get());
        });
    }

    /** For a call that was canceled, even during its lookup. The next waiting caller loads the key. */
    void close() {
        closed = true;
        if (attempt != null) {
            attempt.decline();
        }
    }

    private Optional<Entry.Encoded> encode(Object value) {
        return Optional.ofNullable(encodedBeforeCommit).or(() -> store.encodeValue(at, value, type.value()));
    }

    private boolean bypasses() {
        return at == null || scope.hasEvicted(store, at.key()) || enclosing.includes(store, at.key());
    }

    private CompletableFuture<Void> offer(Entry.Encoded value, Execution execution) {
        if (scope.transaction() != null) {
            scope.transaction().offerAfterCommit(store, at, value, offerView);
            return Execution.done();
        }
        CompletableFuture<Void> offered = store.offer(at, value, offerView);
        return scope.mayWait() ? awaitEnd(offered, OFFER_MILLIS, execution) : Execution.done();
    }

    private CompletableFuture<Void> awaitAnswer(Execution execution) {
        if (execution != Execution.BLOCKING) {
            return awaitEnd(attempt.answered(), LOAD_END_MILLIS, execution);
        }
        attempt.awaitAnswer(Duration.ofMillis(LOAD_END_MILLIS));
        return Execution.done();
    }

    /** Otherwise the caller's next read could miss its result, or join the load that it has released. */
    private static CompletableFuture<Void> awaitEnd(CompletableFuture<Void> load, int millis, Execution execution) {
        CompletableFuture<Void> ended = load.exceptionally(error -> null);
        return execution.resume(ended.completeOnTimeout(null, millis, TimeUnit.MILLISECONDS));
    }

    private Optional<ValueWrapper> accept(Lookup<Entry> lookup) {
        if (lookup instanceof Lookup.Found<Entry> found) {
            return usable(found.value());
        }
        if (lookup instanceof Lookup.Load<Entry> load) {
            begin(load.attempt());
        } else {
            store.counts().notCached("its group does not have 'loader: Caller'");
        }
        return Optional.empty();
    }

    private void begin(LoadAttempt<Entry> given) {
        LoadOutcome outcome = scope.view() == null ? LoadOutcome.SENT : given.outcomeFor(scope.view());
        if (outcome != LoadOutcome.SENT) {
            store.record(outcome, given.outage());
            given.decline();
            return;
        }
        checkForUnsavedEdits();
        if (unsavedEdit != null) {
            given.decline();
            return;
        }
        offerView = scope.view() == null ? SourceView.begin() : scope.view();
        // Each side writes its field before it reads the other's, so at least one of them declines.
        attempt = given;
        if (closed) {
            given.decline();
        }
    }

    /** The method would get the edited entities instead of their rows. Call it on the thread of the unit of work. */
    private void checkForUnsavedEdits() {
        if (scope.view() != null) {
            unsavedEdit = Scopes.unsavedEdit().orElse(null);
        }
    }

    private Optional<ValueWrapper> usable(Entry entry) {
        if (!(entry instanceof Entry.Decoded decoded)) {
            return Optional.empty();
        }
        Object value = type.convert(decoded.value());
        if (at.codec().isAdopted() ? type.acceptsAfterErasure(value) : type.accepts(value)) {
            return Optional.of(new SimpleValueWrapper(value));
        }
        store.counts().warnOnce("an entry is removed, because it is not a " + type.value());
        store.removeInBackground(at.key());
        return Optional.empty();
    }

    private Optional<ValueWrapper> counted(Optional<ValueWrapper> hit) {
        if (hit.isPresent()) {
            store.counts().hits.increment();
        } else {
            store.counts().misses.increment();
        }
        return hit;
    }
}
