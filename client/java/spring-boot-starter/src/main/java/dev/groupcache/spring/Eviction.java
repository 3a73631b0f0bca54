// The removal of some entries of a cache, or of all.
package dev.groupcache.spring;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

final class Eviction {
    /** A transaction that evicts more keys of one cache clears it. */
    private static final int MAX_KEYS = 10_000;

    /** No encoded key is empty. */
    private static final String ALL = "";

    private final CacheStore store;

    /** Each key has its own error handler, because the application's may retry the keys that it is told of. */
    private final Map<String, Consumer<RuntimeException>> keys = new LinkedHashMap<>();

    private Eviction(CacheStore store) {
        this.store = store;
    }

    static Eviction ofAll(CacheStore store, Consumer<RuntimeException> onError) {
        Eviction eviction = new Eviction(store);
        eviction.keys.put(ALL, onError);
        return eviction;
    }

    /** A key that cannot be encoded, such as a proxy, may equal one that can. So it evicts everything. */
    static Eviction ofKey(CacheStore store, Object key, Consumer<RuntimeException> onError) {
        Eviction eviction = new Eviction(store);
        eviction.keys.put(store.encodeKey(key).orElse(ALL), onError);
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
        other.keys.forEach((key, onError) -> keys.put(keys.size() < MAX_KEYS ? key : ALL, onError));
    }

    boolean covers(String key) {
        return keys.containsKey(ALL) || keys.containsKey(key);
    }

    /** Fails only if the error handler throws. */
    CompletableFuture<Void> send(Execution execution) {
        CompletableFuture<Void> removal = keys.containsKey(ALL) ? store.clear() : store.remove(keys.keySet());
        return reported(execution.resume(removal), error -> keys.values().forEach(onError -> onError.accept(error)));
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
