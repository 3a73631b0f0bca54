// A lease from one node, and the effect of its invalidations.
package dev.groupcache.internal.near;

import com.google.protobuf.ByteString;
import groupcache.v1.Lending.Invalidation;
import groupcache.v1.Lending.Loan;
import groupcache.v1.Lending.NearHits;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** It belongs to the I/O thread. */
public final class Lease {
    private static final int MAX_SAMPLED_BYTES = 8 << 10;

    private final Validity validity = new Validity();
    private final Map<String, Borrowed> groups = new HashMap<>();
    private final Map<String, Hits> hitsByGroup = new HashMap<>();
    private long handled;
    private boolean released;

    /** What the lease knows about one group. */
    private static final class Borrowed {
        // Invalidations by tag, by prefix and of the whole group, which hits check.
        private final Tombstones purges = new Tombstones();
        // Invalidations of keys. They delete their copies, so only answers that they have overtaken check these (C5).
        private final Tombstones removals = new Tombstones();
        // Null until a copy is stored.
        private NearCache cache;
    }

    /** Applies the answer to a heartbeat (C2). */
    public void renew(Moment sent, long millis) {
        Moment until = sent.plusMillis(millis);
        if (!released && millis > 0 && !validity.holdsAt(until)) {
            validity.until = until;
        }
    }

    /** Lets the lease expire now (C11). */
    public void suspend() {
        validity.until = null;
    }

    /** Whether a read has found a copy since the last call. */
    public boolean takeUsed() {
        boolean used = validity.used;
        validity.used = false;
        return used;
    }

    /** The hits since the last call, also after a release. */
    public List<NearHits> takeHits() {
        List<NearHits> reports = new ArrayList<>();
        int bytes = 0;
        for (Map.Entry<String, Hits> group : hitsByGroup.entrySet()) {
            int count = group.getValue().takeCount();
            if (count == 0) {
                continue;
            }
            NearHits.Builder report = NearHits.newBuilder().setGroup(group.getKey());
            for (ByteString key : group.getValue().takeKeys()) {
                if (bytes + key.size() <= MAX_SAMPLED_BYTES) {
                    bytes += key.size();
                    report.addKeys(key);
                }
            }
            reports.add(report.setHits(count).build());
        }
        return reports;
    }

    /** Keeps the answer to a call, if its loan still holds (C5). */
    public void store(NearCache cache, String group, ByteString key, byte[] value, Loan loan, Moment sent) {
        if (released || loan.getSequence() < validity.recalledBelow) {
            return;
        }
        Borrowed borrowed = borrowed(group);
        if (!borrowed.removals.cover(key, List.of(), loan.getSequence())) {
            borrowed.cache = cache;
            Hits hits = hitsByGroup.computeIfAbsent(group, name -> new Hits());
            cache.put(key.toStringUtf8(), new Copy(key, value, loan, sent, validity, borrowed.purges, hits));
        }
    }

    /** Returns when no later read can return a copy that the invalidation covers (C3). */
    public void invalidate(Invalidation invalidation) {
        long sequence = invalidation.getSequence();
        validity.recalledBelow = Math.max(validity.recalledBelow, invalidation.getRecallBelow());
        // A resumed lease gets invalidations again. They must not lower the sequences of the tombstones.
        if (released || invalidation.getGroup().isEmpty() || sequence < handled) {
            return;
        }
        handled = sequence;
        Borrowed borrowed = borrowed(invalidation.getGroup());
        if (invalidation.getWholeGroup()) {
            borrowed.purges.coverAll(sequence);
            return;
        }
        borrowed.purges.add(sequence, List.of(), invalidation.getTagsList(), invalidation.getPrefixesList());
        borrowed.removals.add(sequence, invalidation.getKeysList(), List.of(), List.of());
        if (borrowed.cache != null) {
            borrowed.cache.delete(invalidation.getKeysList());
        }
    }

    /** Ends the lease and its copies for good (C7). */
    public void release() {
        released = true;
        suspend();
        // The copies would keep their tombstones in memory until they are evicted.
        for (Borrowed borrowed : groups.values()) {
            borrowed.purges.coverAll(Long.MAX_VALUE);
        }
        groups.clear();
    }

    private Borrowed borrowed(String group) {
        return groups.computeIfAbsent(group, name -> new Borrowed());
    }
}
