// The removal of some entries of a cache, or of all.
package dev.groupcache.spring;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

final class Eviction {
    /** A transaction that evicts more keys of one cache clears it. */
    private static final int MAX_KEYS = 10_000;

    private final CacheStore store;

    /** Each key has its own error handler, because the application's may retry the keys that it is told of. */
    private final Map<String, Consumer<RuntimeException>> keys = new LinkedHashMap<>();

    /** An adopted cache can have one for each tenant. */
    private final Map<String, Consumer<RuntimeException>> prefixes = new LinkedHashMap<>();

    private Eviction(CacheStore store) {
        this.store = store;
    }

    static Eviction ofAll(CacheStore store, Consumer<RuntimeException> onError) {
        return ofPrefix(store, store.prefix(), onError);
    }

    static Eviction ofPrefix(CacheStore store, String prefix, Consumer<RuntimeException> onError) {
        Eviction eviction = new Eviction(store);
        eviction.prefixes.put(prefix, onError);
        return eviction;
    }

    /** A key that cannot be encoded, such as a proxy, may equal one that can. So it evicts everything. */
    static Eviction ofKey(CacheStore store, Object key, Consumer<RuntimeException> onError) {
        Optional<String> encoded = store.encodeKey(key);
        if (encoded.isEmpty()) {
            return ofAll(store, onError);
        }
        Eviction eviction = new Eviction(store);
        eviction.keys.put(encoded.get(), onError);
        return eviction;
    }

    CacheStore store() {
        return store;
    }

    Eviction copy() {
        Eviction copy = new Eviction(store);
        copy.add(this);
        return copy;
    }

    void add(Eviction other) {
        prefixes.putAll(other.prefixes);
        other.keys.forEach((key, onError) -> {
            if (keys.size() >= MAX_KEYS && key.startsWith(store.prefix())) {
                prefixes.put(store.prefix(), onError);
            } else {
                keys.put(key, onError);
            }
        });
    }

    boolean covers(String key) {
        return keys.containsKey(key) || isCleared(key);
    }

    /** Fails only if the error handler throws. */
    CompletableFuture<Void> send(Execution execution) {
        List<String> rest =
                keys.keySet().stream().filter(key -> !isCleared(key)).toList();
        CompletableFuture<Void> cleared = prefixes.isEmpty() ? Execution.done() : store.clear(prefixes.keySet());
        CompletableFuture<Void> removed = rest.isEmpty() ? Execution.done() : store.remove(rest, execution);
        return reported(CompletableFuture.allOf(execution.resume(cleared), removed), error -> {
            keys.values().forEach(onError -> onError.accept(error));
            prefixes.values().forEach(onError -> onError.accept(error));
        });
    }

    private boolean isCleared(String key) {
        return prefixes.keySet().stream().anyMatch(key::startsWith);
    }

    static CompletableFuture<Void> reported(CompletableFuture<Void> write, Consumer<RuntimeException> onError) {
        return write.exceptionallyCompose(error -> {
            if (Execution.cause(error) instanceof RuntimeException failure) {
                onError.accept(failure);
                return Execution.done();
            }
            return CompletableFuture.failedFuture(error);
        });
    }
}
