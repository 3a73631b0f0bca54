// One named cache, for applications that call it by hand.
package dev.groupcache.spring;

import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.springframework.cache.Cache;
import org.springframework.core.ResolvableType;

/**
 * One named cache. The annotations and {@link #get(Object, Callable)} load a key once, and never undo an eviction. A
 * {@link #get(Object)} followed by a {@link #put} can do neither.
 *
 * <p>In a transaction, evictions are sent when it ends, and a put evicts.
 */
public final class GroupcacheCache implements Cache {
    static final Consumer<RuntimeException> THROW = error -> {
        throw error;
    };

    private final String name;
    private final CacheStore store;
    private final Scopes scopes;
    private final Execution async;

    GroupcacheCache(String name, CacheStore store, Scopes scopes, Execution async) {
        this.name = name;
        this.store = store;
        this.scopes = scopes;
        this.async = async;
    }

    CacheStore store() {
        return store;
    }

    /**
     * Returns the key under which the group has the entry of one of Spring's keys, for a removal that takes another
     * way, such as a row for the change feed. For a method with several arguments, pass a {@code SimpleKey}.
     *
     * @throws IllegalArgumentException if the key cannot be encoded, so that it is never cached
     */
    public String keyOf(Object key) {
        return store.keyOf(key);
    }

    @Override
    public String getName() {
        return name;
    }

    @Override
    public Object getNativeCache() {
        return this;
    }

    @Override
    public ValueWrapper get(Object key) {
        return Execution.result(read(key, scopes.current()).find(Execution.BLOCKING))
                .orElse(null);
    }

    @Override
    public <T> T get(Object key, Class<T> type) {
        ValueWrapper hit = get(key);
        Object value = hit == null ? null : hit.get();
        if (value != null && type != null && !type.isInstance(value)) {
            throw new IllegalStateException(
                    "The cached value is a " + value.getClass().getName() + ", not a " + type.getName());
        }
        return cast(value);
    }

    @Override
    public <T> T get(Object key, Callable<T> loader) {
        Read read = read(key, scopes.current());
        Optional<ValueWrapper> hit = Execution.result(read.findOrAwait(Execution.BLOCKING));
        if (hit.isPresent()) {
            return cast(hit.get().get());
        }
        try {
            T value = read.within(EnclosingLoads.current()).around(loader::call);
            Execution.result(read.store(value, Execution.BLOCKING));
            return value;
        } catch (Exception e) {
            Optional<ValueWrapper> served = Execution.result(read.recover(e, Execution.BLOCKING));
            if (served.isPresent()) {
                return cast(served.get().get());
            }
            throw new ValueRetrievalException(key, loader, e);
        } finally {
            read.release(Execution.BLOCKING);
        }
    }

    @Override
    public CompletableFuture<?> retrieve(Object key) {
        return read(key, scopes.current()).find(async).thenApply(hit -> hit.orElse(null));
    }

    @Override
    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        Scope scope = scopes.current();
        Read read = read(key, scope);
        EnclosingLoads enclosing = EnclosingLoads.current();
        CompletableFuture<T> result = read.findOrAwait(scope.lookups(async)).thenCompose(hit -> {
            if (hit.isPresent()) {
                return CompletableFuture.completedFuture(cast(hit.get().get()));
            }
            CompletableFuture<T> loading = read.within(enclosing).around(loader::get);
            return loading.thenCompose(value -> read.store(value, async).thenApply(stored -> value));
        });
        // The copy takes a cancellation, which would otherwise leave the attempt open.
        return result.exceptionallyCompose(error -> read.recover(Execution.cause(error), async)
                        .thenCompose(served -> served.isEmpty()
                                ? result
                                : CompletableFuture.completedFuture(
                                        cast(served.get().get()))))
                .copy();
    }

    @Override
    public void put(Object key, Object value) {
        Scope scope = scopes.current();
        if (scope.transaction() == null) {
            Execution.result(set(key, value, ResolvableType.NONE, THROW, Execution.BLOCKING));
        } else {
            skipPut(key, value);
            evict(key);
        }
    }

    /** It is a get and then a put, so several callers can find the key absent. */
    @Override
    public ValueWrapper putIfAbsent(Object key, Object value) {
        store.counts().warnOnce("putIfAbsent is not atomic. For a lock, use setIfMissing in a key-value group");
        return Cache.super.putIfAbsent(key, value);
    }

    /** For a put that evicts. The caller may rely on the lazy associations that its serializer loads. */
    void skipPut(Object key, Object value) {
        store.locate(key)
                .filter(at -> at.codec().isAdopted())
                .ifPresent(at -> store.encodeValue(at, value, ResolvableType.NONE));
        store.counts()
                .warnOnce("a put in a transaction, or after a query with open-in-view, evicts its key instead."
                        + " Do not use this cache as the only store of its values");
    }

    /** A value that cannot be cached still has to displace the old one. */
    CompletableFuture<Void> set(
            Object key, Object value, ResolvableType type, Consumer<RuntimeException> onError, Execution execution) {
        Optional<Location> location = store.locate(key);
        // The result of an asynchronous method can arrive on a thread that has another tenant.
        if (execution != Execution.BLOCKING) {
            location = location.filter(at -> !at.codec().dependsOnThread());
        }
        Optional<Entry.Encoded> encoded = location.flatMap(at -> store.encodeValue(at, value, type));
        if (encoded.isEmpty()) {
            return Eviction.ofKey(store, key, onError).send(execution);
        }
        return Eviction.reported(store.set(location.get().key(), encoded.get(), execution), onError);
    }

    @Override
    public void evict(Object key) {
        Execution.result(scopes.current().evict(Eviction.ofKey(store, key, THROW), Execution.BLOCKING));
    }

    @Override
    public void clear() {
        Execution.result(scopes.current().evict(Eviction.ofAll(store, THROW), Execution.BLOCKING));
    }

    /** Evicts at once, and again when a transaction ends. It returns false, for "not known". */
    @Override
    public boolean evictIfPresent(Object key) {
        evictNowAndAtEnd(Eviction.ofKey(store, key, THROW));
        return false;
    }

    /** Clears at once, and again when a transaction ends. It returns false, for "not known". */
    @Override
    public boolean invalidate() {
        evictNowAndAtEnd(Eviction.ofAll(store, THROW));
        return false;
    }

    private void evictNowAndAtEnd(Eviction eviction) {
        Execution.result(scopes.current().evictNowAndAtEnd(eviction, Execution.BLOCKING));
    }

    private Read read(Object key, Scope scope) {
        return new Read(store, store.locate(key), scope, EnclosingLoads.current(), ReturnType.ANY);
    }

    @SuppressWarnings("unchecked")
    private static <T> T cast(Object value) {
        return (T) value;
    }
}
