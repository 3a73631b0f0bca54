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
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.springframework.core.ResolvableType;

final class CacheStore {
    /** The largest value that a node accepts. */
    private static final int MAX_VALUE_BYTES = 8 << 20;

    /** The default of a group's maxValueBytes. */
    private static final int USUAL_VALUE_LIMIT = 1 << 20;

    /** With the default timeouts, this many take a minute, after which no node accepts a result. */
    private static final int MAX_LATE_OFFERS = 12;

    private final CacheLayout layout;
    private final Group<Entry> group;
    private final Function<ValueCodec, Group<Entry>> withCodec;
    private final Duration ttl;
    private final CacheCounts counts;
    private final AtomicInteger largestChecked = new AtomicInteger(USUAL_VALUE_LIMIT);

    /** Without a TTL, the group's applies. */
    CacheStore(
            CacheLayout layout,
            Group<Entry> group,
            Function<ValueCodec, Group<Entry>> withCodec,
            Duration ttl,
            CacheCounts counts) {
        this.layout = layout;
        // A write has to take effect before its method returns.
        this.group = group.uninterruptible();
        this.withCodec = withCodec;
        this.ttl = ttl;
        this.counts = counts;
    }

    /** Adopted caches can have the same entries under several names. */
    boolean sharesGroupWith(CacheStore other) {
        return group.name().equals(other.group.name());
    }

    String prefix() {
        return layout.prefix();
    }

    CacheCounts counts() {
        return counts;
    }

    String keyOf(Object key) {
        try {
            return layout.keyOf(key);
        } catch (NotCacheableException e) {
            throw new IllegalArgumentException("the key cannot be encoded, because " + e.getMessage(), e);
        }
    }

    Optional<String> encodeKey(Object key) {
        try {
            return Optional.of(layout.keyOf(key));
        } catch (NotCacheableException e) {
            counts.uncached.increment();
            counts.warnOnce(
                    "a key cannot be encoded, so its results are not cached, and evicting it clears the cache",
                    e.getMessage());
            return Optional.empty();
        }
    }

    /** It is empty if nothing can be cached for the key. */
    Optional<Location> locate(Object key) {
        try {
            ValueCodec codec = layout.codecOf(key);
            return encodeKey(key).map(encoded -> new Location(encoded, codec, withCodec.apply(codec)));
        } catch (NotCacheableException e) {
            counts.notCached(e.getMessage());
            return Optional.empty();
        }
    }

    Optional<Entry.Encoded> encodeValue(Location at, Object value, ResolvableType declared) {
        try {
            Entry.Encoded encoded = at.codec().encodeValue(value, declared);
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
    CompletableFuture<Optional<Lookup<Entry>>> lookup(Location at, int depth, Execution execution) {
        Group<Entry> nested = at.group().withFallback().withDepth(depth);
        return execution
                .call(() -> nested.lookup(at.key()), () -> nested.lookupAsync(at.key()))
                .thenApply(Optional::of)
                .exceptionally(this::readFailed);
    }

    /** Never waits for a load. */
    CompletableFuture<Optional<Entry>> peek(Location at, Execution execution) {
        Group<Entry> withFallback = at.group().withFallback();
        return execution
                .call(() -> withFallback.getIfCached(at.key()), () -> withFallback.getIfCachedAsync(at.key()))
                .exceptionally(this::readFailed);
    }

    /** The view is null if the value was read after the attempt began. Returns false if the attempt had ended. */
    boolean complete(Location at, LoadAttempt<Entry> attempt, Entry.Encoded value, SourceView view) {
        try {
            LoadOutcome outcome = attempt.complete(loaded(value, view));
            record(outcome, attempt.outage());
            if (outcome == LoadOutcome.SENT && value.bytes().length > largestChecked.get()) {
                attempt.answered().thenRun(() -> checkSize(at, value));
            }
            return outcome != LoadOutcome.NOT_NEEDED;
        } catch (GroupcacheException e) {
            readFailed(e);
            return true;
        }
    }

    /**
     * Lets all waiters go at once. Declining would make them run in turn, and a failure would keep an old value.
     * Returns false if the attempt had ended.
     */
    boolean release(LoadAttempt<Entry> attempt) {
        Loaded<Entry> released = Loaded.of(new Entry.Released());
        return attempt.complete(released.withTtl(Duration.ZERO)) != LoadOutcome.NOT_NEEDED;
    }

    /**
     * Stores a value unless its key was invalidated since the view began. It never fails. It has no fallback, which
     * would hide the cause of an outage.
     */
    CompletableFuture<Void> offer(Location at, Entry.Encoded value, SourceView view) {
        return recorded(at, value, at.group().offer(at.key(), loaded(value, view), view));
    }

    /** Like {@link #offer}, for the result of a method that has outlasted its load. */
    CompletableFuture<Void> offerLate(Location at, Entry.Encoded value, SourceView view) {
        CompletableFuture<LoadOutcome> offered = offerRepeatedly(at, loaded(value, view), view, MAX_LATE_OFFERS);
        return recorded(at, value, offered.whenComplete((outcome, error) -> {
            if (outcome != LoadOutcome.SENT && outcome != LoadOutcome.NOT_NEEDED) {
                counts.notCached("its load had ended, and it is over a minute old or may have been evicted meanwhile."
                        + " For a slow method, raise the group's loadTimeoutMilliseconds and groupcache.read-timeout");
            }
        }));
    }

    void record(LoadOutcome outcome, Optional<String> outage) {
        if (outcome == LoadOutcome.SENT) {
            counts.puts.increment();
        } else if (outcome == LoadOutcome.VIEW_UNSUPPORTED) {
            counts.notCached("it was read in a transaction or with open-in-view, which the node cannot check");
        } else if (outcome == LoadOutcome.DIRECT) {
            counts.errors.increment();
            if (outage.isPresent()) {
                counts.warnOnce("methods run uncached", outage.get());
            } else {
                counts.warnOnce("an entry cannot be read, so its method runs uncached until it is replaced");
            }
        }
    }

    CompletableFuture<Void> set(String key, Entry.Encoded value, Execution execution) {
        Duration lifetime = ttlOf(value);
        if (Duration.ZERO.equals(lifetime)) {
            return remove(List.of(key), execution);
        }
        WriteOptions options = lifetime == null ? WriteOptions.DEFAULT : WriteOptions.DEFAULT.withTtl(lifetime);
        return execution
                .run(() -> group.set(key, value, options), () -> group.setAsync(key, value, options))
                .thenRun(counts.puts::increment)
                .exceptionallyCompose(error -> {
                    if (Execution.cause(error) instanceof GroupcacheException refusal
                            && refusal.kind() == GroupcacheException.Kind.INVALID_ARGUMENT) {
                        counts.notCached("the group refuses it, as it does above its maxValueBytes");
                        return remove(List.of(key), execution);
                    }
                    counts.errors.increment();
                    return CompletableFuture.failedFuture(error);
                });
    }

    CompletableFuture<Void> remove(List<String> keys, Execution execution) {
        if (keys.size() == 1) {
            String key = keys.get(0);
            return counted(execution.run(() -> group.remove(key), () -> group.removeAsync(key)), 1);
        }
        return counted(execution.run(() -> group.removeMany(keys), () -> group.removeManyAsync(keys)), keys.size());
    }

    void removeInBackground(String key) {
        counted(group.removeAsync(key), 1);
    }

    CompletableFuture<Void> clear(Collection<String> prefixes) {
        return counted(group.removePrefixesAsync(prefixes), prefixes.size());
    }

    /** An offer waits for another caller's load, which probably times out as well. */
    private static CompletableFuture<LoadOutcome> offerRepeatedly(
            Location at, Loaded<Entry> result, SourceView view, int times) {
        return at.group().offer(at.key(), result, view).exceptionallyCompose(error -> {
            boolean hasWaited = Execution.cause(error) instanceof GroupcacheException failure
                    && (failure.kind() == GroupcacheException.Kind.LOADER
                            || failure.kind() == GroupcacheException.Kind.TIMEOUT);
            return hasWaited && times > 1
                    ? offerRepeatedly(at, result, view, times - 1)
                    : CompletableFuture.failedFuture(error);
        });
    }

    private CompletableFuture<Void> recorded(Location at, Entry.Encoded value, CompletableFuture<LoadOutcome> offer) {
        return offer.thenAccept(outcome -> {
                    record(outcome, Optional.empty());
                    if (outcome == LoadOutcome.SENT) {
                        checkSize(at, value);
                    }
                })
                .exceptionally(error -> {
                    readFailed(error);
                    return null;
                });
    }

    /** A node does not say that a result is over its group's limit, so each new largest one is read back. */
    private void checkSize(Location at, Entry.Encoded value) {
        int size = value.bytes().length;
        if (size > largestChecked.get() && size > largestChecked.getAndAccumulate(size, Math::max)) {
            at.group().peekAsync(at.key()).thenAccept(cached -> {
                if (cached.isEmpty()) {
                    counts.notCached("it has over 1 MiB, which is probably more than the group's maxValueBytes");
                }
            });
        }
    }

    private CompletableFuture<Void> counted(CompletableFuture<?> removal, int count) {
        return removal.thenRun(() -> counts.removals.add(count)).whenComplete((done, error) -> {
            if (error != null) {
                counts.errors.increment();
            }
        });
    }

    /** The shorter of the cache's and the value's, or null. */
    private Duration ttlOf(Entry.Encoded value) {
        return ttl == null || value.ttl() != null && value.ttl().compareTo(ttl) < 0 ? value.ttl() : ttl;
    }

    private Loaded<Entry> loaded(Entry.Encoded value, SourceView view) {
        Loaded<Entry> loaded = Loaded.of(value);
        if (ttlOf(value) != null) {
            loaded = loaded.withTtl(ttlOf(value));
        }
        return view == null ? loaded : loaded.readIn(view);
    }

    private <T> Optional<T> readFailed(Throwable error) {
        if (!(Execution.cause(error) instanceof GroupcacheException failure)) {
            throw new IllegalStateException("the groupcache client has failed", Execution.cause(error));
        }
        // A shutdown can overtake an offer. A load fails with another caller's method, which that caller reports.
        if (failure.kind() != GroupcacheException.Kind.CLOSED && failure.kind() != GroupcacheException.Kind.LOADER) {
            counts.errors.increment();
            counts.warnOnce("methods run uncached after a read error (" + failure.kind() + ")", failure.getMessage());
        }
        return Optional.empty();
    }
}
