// The reads and writes of one group.
package dev.groupcache;

import dev.groupcache.internal.Query.Mode;
import dev.groupcache.internal.WriteRequest;
import dev.groupcache.internal.near.NearCache;
import groupcache.v1.Cache.UpdateResponse;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * An immutable handle for one group of the cluster. It is safe for concurrent use.
 *
 * <p>A key is a non-empty string whose UTF-8 fits the group's limit, 1,024 bytes by default. A read that starts after a
 * Set or a removal has succeeded, in any process, does not return the old value.
 *
 * <p>Calls fail with {@link GroupcacheException}. Those that return a future never block. Canceling the future cancels
 * the call. Its continuations run on a few threads of the client, so move those that block to an executor of your own.
 *
 * @param <V> the type of the values
 */
public final class Group<V> {
    private final Handle<V> handle;

    Group(Handle<V> handle) {
        this.handle = handle;
    }

    /** The name of the group. */
    public String name() {
        return handle.state().name;
    }

    /** The statistics of this client for the group. */
    public GroupStats stats() {
        return handle.state();
    }

    /**
     * Returns a handle that keeps up to this many bytes of frequently read values in this process. The group must have
     * {@code nearCache: Leased}; otherwise nothing is kept. A write, from any process, succeeds only once this client
     * has dropped the old value or its lease has expired. So close the client before the process exits.
     *
     * <p>A client has one near cache for each group, with the size that was passed last. With 0, the handle does not
     * use it.
     */
    public Group<V> withNearCache(long maxBytes) {
        if (maxBytes < 0) {
            throw new IllegalArgumentException("the size " + maxBytes + " of the near cache is negative");
        }
        NearCache near = maxBytes == 0 ? null : handle.state().openNearCache(maxBytes);
        return with(near, handle.hasFallback(), handle.isInterruptible(), handle.depth());
    }

    /**
     * Returns a handle whose reads run their getter directly if no node can serve them, or all hang. Those loads are
     * not cached. A client runs one at a time for each key, and the calls that arrive meanwhile share the next. Writes
     * still fail.
     */
    public Group<V> withFallback() {
        return with(handle.near(), true, handle.isInterruptible(), handle.depth());
    }

    /**
     * Returns a handle for reads on which this many loads are waiting, so that they do not queue behind those. A getter
     * needs it only for reads from another thread, and the holder of a {@link LoadAttempt} for all: pass 1 more than
     * the depth of the read that led to the load.
     */
    public Group<V> withDepth(int depth) {
        if (depth < 0) {
            throw new IllegalArgumentException("the depth " + depth + " is negative");
        }
        return with(handle.near(), handle.hasFallback(), handle.isInterruptible(), depth);
    }

    /** Returns a handle whose blocking calls go on after an interrupt. The thread is still interrupted afterwards. */
    public Group<V> uninterruptible() {
        return with(handle.near(), handle.hasFallback(), false, handle.depth());
    }

    /** Returns a handle whose calls have this timeout instead of the client's. */
    public Group<V> withTimeout(Duration timeout) {
        long nanos = Arguments.timeout(timeout);
        return new Group<>(new Handle<>(
                handle.engine(),
                handle.state(),
                handle.codec(),
                handle.near(),
                handle.hasFallback(),
                handle.isInterruptible(),
                handle.depth(),
                nanos,
                nanos));
    }

    /**
     * Returns the value of a key, or nothing if it does not exist. On a miss, the key's owner calls the group's loader.
     * With {@code loader: Caller}, it shares a running load, and otherwise returns nothing.
     */
    public Optional<V> get(String key) {
        Lookup<V> near = handle.readNear(key);
        return near != null ? valueOf(near) : await(executor -> reader().one(executor, key, Mode.GET, null));
    }

    /** See {@link #get}. */
    public CompletableFuture<Optional<V>> getAsync(String key) {
        Lookup<V> near = handle.readNear(key);
        return near != null ? futureOf(near) : reader().one(threads(), key, Mode.GET, null);
    }

    /**
     * Returns the value of a key if it is cached, and waits for no load. A value that cannot be decoded counts as
     * missing. With {@link #withFallback}, so does every key during an outage.
     */
    public Optional<V> getIfCached(String key) {
        Lookup<V> near = handle.readNear(key);
        return near != null ? valueOf(near) : await(executor -> reader().one(executor, key, Mode.IF_CACHED, null));
    }

    /** See {@link #getIfCached}. */
    public CompletableFuture<Optional<V>> getIfCachedAsync(String key) {
        Lookup<V> near = handle.readNear(key);
        return near != null ? futureOf(near) : reader().one(threads(), key, Mode.IF_CACHED, null);
    }

    /**
     * Like {@link #getIfCachedAsync}, for checks such as a health probe. It always asks a node, which counts it neither
     * in the hit ratio nor as a use of the entry.
     */
    public CompletableFuture<Optional<V>> peekAsync(String key) {
        return reader().one(threads(), key, Mode.PEEK, null);
    }

    /** Like {@link #get}, for any number of keys. */
    public Results<V> getMany(Collection<String> keys) {
        return await(executor -> reader().many(executor, keys, null));
    }

    /** See {@link #getMany}. */
    public CompletableFuture<Results<V>> getManyAsync(Collection<String> keys) {
        return reader().many(threads(), keys, null);
    }

    /**
     * Like {@link #get}, in a group with {@code loader: Caller}. On a miss, one of the callers in the whole cluster
     * that wait for the key runs its getter, and all get the result. If that caller gives up or dies, the next takes
     * over.
     *
     * <p>If the codec cannot decode the cached value, the getter runs directly, and the value is removed once it is 10
     * s old.
     */
    public Optional<V> getOrLoad(String key, Getter<V> getter) {
        Objects.requireNonNull(getter, "getter");
        Lookup<V> near = handle.readNear(key);
        if (near != null) {
            return valueOf(near);
        }
        return await(executor -> reader().one(executor, key, Mode.LOAD, GetterLoader.of(handle, getter)));
    }

    /** See {@link #getOrLoad}. */
    public CompletableFuture<Optional<V>> getOrLoadAsync(String key, AsyncGetter<V> getter) {
        Objects.requireNonNull(getter, "getter");
        Lookup<V> near = handle.readNear(key);
        if (near != null) {
            return futureOf(near);
        }
        return reader().one(threads(), key, Mode.LOAD, GetterLoader.ofAsync(handle, getter));
    }

    /** Like {@link #getOrLoad}, for any number of keys. */
    public Results<V> getOrLoadMany(Collection<String> keys, BatchGetter<V> getter) {
        Objects.requireNonNull(getter, "getter");
        return await(executor -> reader().many(executor, keys, GetterLoader.ofBatch(handle, getter)));
    }

    /** See {@link #getOrLoadMany}. */
    public CompletableFuture<Results<V>> getOrLoadManyAsync(Collection<String> keys, AsyncBatchGetter<V> getter) {
        Objects.requireNonNull(getter, "getter");
        return reader().many(threads(), keys, GetterLoader.ofAsyncBatch(handle, getter));
    }

    /**
     * Like {@link #getOrLoad}, but instead of running a getter, it returns a {@link LoadAttempt}, so that the caller
     * can load the key on any thread. It also does that for the caller that is chosen to refresh a value.
     */
    public Lookup<V> lookup(String key) {
        Lookup<V> near = handle.readNear(key);
        return near != null ? near : await(executor -> reader().lookup(executor, key));
    }

    /** See {@link #lookup}. */
    public CompletableFuture<Lookup<V>> lookupAsync(String key) {
        Lookup<V> near = handle.readNear(key);
        return near != null ? CompletableFuture.completedFuture(near) : reader().lookup(threads(), key);
    }

    /**
     * Offers a result that was read earlier, as in a transaction that has now committed. It is cached if the key is
     * missing, and its owner confirms that nothing has invalidated it since the view began. Unlike a Set, this cannot
     * undo a removal. The value is encoded before this returns.
     */
    public CompletableFuture<LoadOutcome> offer(String key, Loaded<V> result, SourceView view) {
        return reader().offer(key, result.readIn(view));
    }

    /**
     * Stores a value. It does not write to the data source, so update that first. In a read-through group, a Set that
     * is slow or loses its reply may only invalidate the key.
     */
    public void set(String key, V value) {
        set(key, value, WriteOptions.DEFAULT);
    }

    /** See {@link #set(String, Object)}. */
    public void set(String key, V value, WriteOptions options) {
        write(() -> requests().set(key, value, options)).await();
    }

    /** See {@link #set(String, Object)}. */
    public CompletableFuture<Void> setAsync(String key, V value) {
        return setAsync(key, value, WriteOptions.DEFAULT);
    }

    /** See {@link #set(String, Object)}. */
    public CompletableFuture<Void> setAsync(String key, V value, WriteOptions options) {
        return write(() -> requests().set(key, value, options)).start();
    }

    /**
     * Invalidates a key. Once it succeeds, nobody serves the old value, not even from a load that was running. Update
     * the data source first. If it fails in a read-through group, the client {@linkplain
     * GroupcacheClient.Builder#repeatFailedRemovals repeats it} in the background.
     */
    public void remove(String key) {
        write(() -> requests().remove(key)).await();
    }

    /** See {@link #remove}. */
    public CompletableFuture<Void> removeAsync(String key) {
        return write(() -> requests().remove(key)).start();
    }

    /**
     * Like {@link #remove}, with the key's new version in the data source. Values with a lower version, as from a
     * lagging replica, are then not cached. It requires a read-through group.
     */
    public void removeVersioned(String key, long sourceVersion) {
        write(() -> requests().removeVersioned(key, sourceVersion)).await();
    }

    /** See {@link #removeVersioned}. */
    public CompletableFuture<Void> removeVersionedAsync(String key, long sourceVersion) {
        return write(() -> requests().removeVersioned(key, sourceVersion)).start();
    }

    /** Like {@link #remove}, for any number of keys. It is not atomic. */
    public void removeMany(Collection<String> keys) {
        write(() -> requests().removeMany(keys)).await();
    }

    /** See {@link #removeMany}. */
    public CompletableFuture<Void> removeManyAsync(Collection<String> keys) {
        return write(() -> requests().removeMany(keys)).start();
    }

    /** Like {@link #remove}, for the values with any of these tags. It requires a read-through group. */
    public void removeTags(Collection<String> tags) {
        write(() -> requests().removeTags(tags)).await();
    }

    /** See {@link #removeTags}. */
    public CompletableFuture<Void> removeTagsAsync(Collection<String> tags) {
        return write(() -> requests().removeTags(tags)).start();
    }

    /** Like {@link #remove}, for the keys with any of these non-empty prefixes. It requires a read-through group. */
    public void removePrefixes(Collection<String> prefixes) {
        write(() -> requests().removePrefixes(prefixes)).await();
    }

    /** See {@link #removePrefixes}. */
    public CompletableFuture<Void> removePrefixesAsync(Collection<String> prefixes) {
        return write(() -> requests().removePrefixes(prefixes)).start();
    }

    /** Like {@link #remove}, for all keys of the group. */
    public void flush() {
        write(() -> requests().flush()).await();
    }

    /** See {@link #flush}. */
    public CompletableFuture<Void> flushAsync() {
        return write(() -> requests().flush()).start();
    }

    /**
     * Atomically adds to a counter in a key-value group, and returns the sum. A counter is stored in decimal digits,
     * whatever the codec. A missing key counts as 0, and only then does the TTL apply.
     */
    public long add(String key, long amount, WriteOptions options) {
        return update(() -> requests().add(key, amount, options), UpdateResponse::getSum)
                .await();
    }

    /** See {@link #add}. */
    public CompletableFuture<Long> addAsync(String key, long amount, WriteOptions options) {
        return update(() -> requests().add(key, amount, options), UpdateResponse::getSum)
                .start();
    }

    /** Atomically stores a value in a key-value group if the key does not exist, and returns whether it did. */
    public boolean setIfMissing(String key, V value, WriteOptions options) {
        return update(() -> requests().setIfMissing(key, value, options), UpdateResponse::getConditionHolds)
                .await();
    }

    /** See {@link #setIfMissing}. */
    public CompletableFuture<Boolean> setIfMissingAsync(String key, V value, WriteOptions options) {
        return update(() -> requests().setIfMissing(key, value, options), UpdateResponse::getConditionHolds)
                .start();
    }

    private Group<V> with(NearCache near, boolean hasFallback, boolean isInterruptible, int depth) {
        return new Group<>(new Handle<>(
                handle.engine(),
                handle.state(),
                handle.codec(),
                near,
                hasFallback,
                isInterruptible,
                depth,
                handle.readTimeout(),
                handle.writeTimeout()));
    }

    private Reader<V> reader() {
        return new Reader<>(handle);
    }

    private Requests<V> requests() {
        return new Requests<>(handle);
    }

    private Executor threads() {
        return handle.engine().threads();
    }

    private <T> T await(Function<Executor, CompletableFuture<T>> read) {
        return handle.blocking().call(false, read);
    }

    private Writing<Void> write(Supplier<List<WriteRequest>> requests) {
        return new Writing<>(handle, requests, response -> null);
    }

    private <R> Writing<R> update(Supplier<List<WriteRequest>> requests, Function<UpdateResponse, R> convert) {
        return new Writing<>(handle, requests, response -> convert.apply((UpdateResponse) response));
    }

    private static <V> Optional<V> valueOf(Lookup<V> near) {
        return near instanceof Lookup.Found<V> found ? Optional.of(found.value()) : Optional.empty();
    }

    private static <V> CompletableFuture<Optional<V>> futureOf(Lookup<V> near) {
        return CompletableFuture.completedFuture(valueOf(near));
    }
}
