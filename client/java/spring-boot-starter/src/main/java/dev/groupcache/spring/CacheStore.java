// The entries of one cache in its group. A read that fails is a miss; a write that fails is an error.
package dev.groupcache.spring;

import dev.groupcache.Group;
import dev.groupcache.GroupcacheException;
import dev.groupcache.LoadAttempt;
import dev.groupcache.LoadOutcome;
import dev.groupcache.Loaded;
import dev.groupcache.Lookup;
import dev.groupcache.SourceView;
import dev.groupcache.WriteOptions;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.springframework.core.ResolvableType;

final class CacheStore {
    /** The largest value that a node accepts. */
    private static final int MAX_VALUE_BYTES = 8 << 20;

    private final Group<Entry> group;
    // For the reads that a caller waits for. An offer fails instead, which tells the cause.
    private final Group<Entry> withFallback;
    private final EntryCodec codec;
    private final CacheKeys keys;
    private final Duration ttl;
    private final CacheCounts counts;

    /** Without a TTL, the group's applies. */
    CacheStore(String name, Group<Entry> group, EntryCodec codec, Duration ttl) {
        this.group = group;
        this.withFallback = group.withFallback();
        this.codec = codec;
        this.keys = new CacheKeys(name);
        this.ttl = ttl;
        this.counts = new CacheCounts(name);
    }

    CacheCounts counts() {
        return counts;
    }

    String keyOf(Object key) {
        try {
            return keys.of(key);
        } catch (NotCacheableException e) {
            throw new IllegalArgumentException("the key cannot be encoded, because " + e.getMessage(), e);
        }
    }

    Optional<String> encodeKey(Object key) {
        try {
            return Optional.of(keys.of(key));
        } catch (NotCacheableException e) {
            counts.uncached.increment();
            counts.warnOnce(
                    "a key cannot be encoded, so its results are not cached, and evicting it clears the cache",
                    e.getMessage());
            return Optional.empty();
        }
    }

    Optional<Entry.Encoded> encodeValue(Object value, ResolvableType declared) {
        try {
            Entry.Encoded encoded = codec.encodeValue(value, declared);
            if (encoded.bytes().length <= MAX_VALUE_BYTES) {
                return Optional.of(encoded);
            }
            counts.notCached("it is larger than 8 MiB");
        } catch (NotCacheableException e) {
            counts.notCached(e.getMessage());
        }
        return Optional.empty();
    }

    /** Waits for the value, or for the turn to load it. It is empty if the read has failed. */
    CompletableFuture<Optional<Lookup<Entry>>> lookup(String key, int depth, Execution execution) {
        Group<Entry> nested = withFallback.withDepth(depth);
        return execution
                .call(() -> nested.lookup(key), () -> nested.lookupAsync(key))
                .thenApply(Optional::of)
                .exceptionally(this::readFailed);
    }

    /** Never waits for a load. */
    CompletableFuture<Optional<Entry>> peek(String key, Execution execution) {
        return execution
                .call(() -> withFallback.getIfCached(key), () -> withFallback.getIfCachedAsync(key))
                .exceptionally(this::readFailed);
    }

    /** The view is null if the value was read after the attempt began. */
    void complete(LoadAttempt<Entry> attempt, Entry.Encoded value, SourceView view) {
        try {
            record(attempt.complete(loaded(value, view)), attempt.outage());
        } catch (GroupcacheException e) {
            readFailed(e);
        }
    }

    /**
     * Lets all waiters go at once. Declining would make them run in turn, and failing would eject this client. Returns
     * false if the attempt had ended.
     */
    boolean release(LoadAttempt<Entry> attempt) {
        Loaded<Entry> released = Loaded.of(new Entry.Released());
        return attempt.complete(released.withTtl(Duration.ZERO)) != LoadOutcome.NOT_NEEDED;
    }

    /** Stores a value unless its key was invalidated since the view began. It never fails. */
    CompletableFuture<Void> offer(String key, Entry.Encoded value, SourceView view) {
        return group.offer(key, loaded(value, view), view)
                .thenAccept(outcome -> record(outcome, Optional.empty()))
                .exceptionally(error -> {
                    readFailed(error);
                    return null;
                });
    }

    void record(LoadOutcome outcome, Optional<String> outage) {
        if (outcome == LoadOutcome.SENT) {
            counts.puts.increment();
        } else if (outcome == LoadOutcome.VIEW_UNSUPPORTED) {
            counts.notCached("it was read in a transaction or with open-in-view, which needs nodes of 0.6 or later");
        } else if (outcome == LoadOutcome.DIRECT) {
            counts.errors.increment();
            if (outage.isPresent()) {
                counts.warnOnce("methods run uncached", outage.get());
            } else {
                counts.warnOnce("an entry cannot be read, so its method runs uncached until it is replaced");
            }
        }
    }

    CompletableFuture<Void> set(String key, Entry.Encoded value) {
        if (Duration.ZERO.equals(ttl)) {
            return remove(List.of(key));
        }
        WriteOptions options = ttl == null ? WriteOptions.DEFAULT : WriteOptions.DEFAULT.withTtl(ttl);
        return group.setAsync(key, value, options)
                .thenRun(counts.puts::increment)
                .exceptionallyCompose(error -> {
                    if (Execution.cause(error) instanceof GroupcacheException refusal
                            && refusal.kind() == GroupcacheException.Kind.INVALID_ARGUMENT) {
                        counts.notCached("the group refuses it, as it does above its maxValueBytes");
                        return remove(List.of(key));
                    }
                    counts.errors.increment();
                    return CompletableFuture.failedFuture(error);
                });
    }

    CompletableFuture<Void> remove(Collection<String> encodedKeys) {
        if (encodedKeys.size() == 1) {
            return counted(group.removeAsync(encodedKeys.iterator().next()), 1);
        }
        return counted(group.removeManyAsync(encodedKeys), encodedKeys.size());
    }

    CompletableFuture<Void> clear() {
        return counted(group.removePrefixesAsync(List.of(keys.prefix())), 1);
    }

    private CompletableFuture<Void> counted(CompletableFuture<?> removal, int count) {
        return removal.thenRun(() -> counts.removals.add(count)).whenComplete((done, error) -> {
            if (error != null) {
                counts.errors.increment();
            }
        });
    }

    private Loaded<Entry> loaded(Entry value, SourceView view) {
        Loaded<Entry> loaded = Loaded.of(value);
        if (ttl != null) {
            loaded = loaded.withTtl(ttl);
        }
        return view == null ? loaded : loaded.readIn(view);
    }

    private <T> Optional<T> readFailed(Throwable error) {
        if (!(Execution.cause(error) instanceof GroupcacheException failure)) {
            throw new IllegalStateException("the groupcache client has failed", Execution.cause(error));
        }
        // A shutdown can overtake an offer.
        if (failure.kind() != GroupcacheException.Kind.CLOSED) {
            counts.errors.increment();
            counts.warnOnce("methods run uncached after a read error (" + failure.kind() + ")", failure.getMessage());
        }
        return Optional.empty();
    }
}
