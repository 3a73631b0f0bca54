// What the handles of one group share: counters and the near cache.
package dev.groupcache;

import dev.groupcache.internal.near.NearCache;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.atomic.LongAdder;

final class GroupState implements GroupStats {
    final String name;
    final LongAdder remoteHits = new LongAdder();
    final LongAdder nearHits = new LongAdder();
    final LongAdder misses = new LongAdder();
    final LongAdder readErrors = new LongAdder();
    final LongAdder getterCalls = new LongAdder();
    final LongAdder fallbacks = new LongAdder();
    final LongAdder writes = new LongAdder();
    final LongAdder writeErrors = new LongAdder();

    private final AtomicReference<NearCache> near = new AtomicReference<>();

    GroupState(String name) {
        this.name = name;
    }

    NearCache openNearCache(long maxBytes) {
        NearCache cache = near.updateAndGet(existing -> existing == null ? new NearCache(maxBytes) : existing);
        cache.resize(maxBytes);
        return cache;
    }

    @Override
    public long hits() {
        return remoteHits.sum() + nearHits.sum();
    }

    @Override
    public long nearHits() {
        return nearHits.sum();
    }

    @Override
    public long misses() {
        return misses.sum();
    }

    @Override
    public long readErrors() {
        return readErrors.sum();
    }

    @Override
    public long getterCalls() {
        return getterCalls.sum();
    }

    @Override
    public long fallbacks() {
        return fallbacks.sum();
    }

    @Override
    public long writes() {
        return writes.sum();
    }

    @Override
    public long writeErrors() {
        return writeErrors.sum();
    }

    @Override
    public long nearEntries() {
        return near.get() == null ? 0 : near.get().entries();
    }

    @Override
    public long nearBytes() {
        return near.get() == null ? 0 : near.get().bytes();
    }

    @Override
    public long nearEvictions() {
        return near.get() == null ? 0 : near.get().evictions();
    }
}
