// The entries and loads of one group of the fake.
package dev.groupcache.internal.fake;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.Source;
import groupcache.v1.Session.GetterResult;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;
import java.util.function.Predicate;

final class FakeGroup {
    private static final int MAX_PURGES = 1024;

    private final LongSupplier clockMillis;
    private final Map<ByteString, Entry> entries = new HashMap<>();
    // The loads that later reads may join, and whose results are cached.
    private final Map<ByteString, FakeLoad> loads = new HashMap<>();
    // The latest first.
    private final Deque<Purge> purges = new ArrayDeque<>();

    private record Entry(ByteString value, List<String> tags, long storedMillis, long ttlMillis) {}

    private record Purge(Predicate<ByteString> covers, long nanos) {}

    FakeGroup(LongSupplier clockMillis) {
        this.clockMillis = clockMillis;
    }

    Set<String> keys() {
        Set<String> keys = new TreeSet<>();
        for (ByteString key : entries.keySet()) {
            if (get(key) != null) {
                keys.add(key.toStringUtf8());
            }
        }
        return keys;
    }

    /** Null on a miss. */
    GetResponse get(ByteString key) {
        Entry entry = entries.get(key);
        if (entry == null) {
            return null;
        }
        long age = clockMillis.getAsLong() - entry.storedMillis;
        if (age >= entry.ttlMillis) {
            return null;
        }
        return GetResponse.newBuilder()
                .setValue(entry.value)
                .setAgeMs(age)
                .setSource(Source.SOURCE_MAIN)
                .build();
    }

    FakeLoad loadOf(ByteString key) {
        return loads.computeIfAbsent(key, unused -> new FakeLoad(this, key));
    }

    /** {@code result} is null if nobody has loaded the key. */
    void endLoad(ByteString key, FakeLoad load, GetterResult result) {
        if (loads.remove(key, load) && result != null && result.hasValue()) {
            store(key, result.getValue(), result.getTagsList(), result.hasTtlMs() ? result.getTtlMs() : Long.MAX_VALUE);
        }
    }

    void set(ByteString key, ByteString value, List<String> tags, long ttlMillis) {
        remove(key::equals);
        store(key, value, tags, ttlMillis);
    }

    /** Keeps the expiry of a cached key. */
    void replace(ByteString key, ByteString value) {
        Entry old = entries.get(key);
        entries.put(key, new Entry(value, old.tags, old.storedMillis, old.ttlMillis));
    }

    void remove(Predicate<ByteString> covers) {
        entries.keySet().removeIf(covers);
        purgeLoads(covers);
    }

    void removeTags(List<String> tags) {
        entries.values().removeIf(entry -> !Collections.disjoint(entry.tags, tags));
        // The tags of running loads are not known yet.
        purgeLoads(key -> true);
    }

    /** For how long nothing has invalidated the key. */
    long quietMillis(ByteString key) {
        for (Purge purge : purges) {
            if (purge.covers.test(key) || (purges.size() == MAX_PURGES && purge == purges.getLast())) {
                return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - purge.nanos);
            }
        }
        return Long.MAX_VALUE;
    }

    private void store(ByteString key, ByteString value, List<String> tags, long ttlMillis) {
        entries.put(key, new Entry(value, tags, clockMillis.getAsLong(), ttlMillis));
    }

    private void purgeLoads(Predicate<ByteString> covers) {
        loads.keySet().removeIf(covers);
        purges.addFirst(new Purge(covers, System.nanoTime()));
        if (purges.size() > MAX_PURGES) {
            purges.removeLast();
        }
    }
}
