// A value, or a "not found", that a node has lent.
package dev.groupcache.internal.near;

import com.google.protobuf.ByteString;
import groupcache.v1.Lending.Loan;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** No invalidation scans a cache. Instead each hit checks its own copy. */
public final class Copy {
    // This object, its keys and arrays, and its share of Caffeine's structures.
    private static final int OVERHEAD_BYTES = 272;
    private static final int TAG_OVERHEAD_BYTES = 48;
    // How long a copy stays out of the sample of the hits, which lets the others in.
    private static final long SAMPLE_PAUSE = TimeUnit.SECONDS.toNanos(10);

    private final ByteString key;
    private final byte[] value;
    private final List<String> tags;
    private final Moment expires;
    private final long sequence;
    private final Validity lease;
    private final Tombstones purges;
    private final Hits hits;
    // The sequence of the last purge that is known not to cover it.
    private volatile long checked;
    private volatile long sampleDue;

    Copy(ByteString key, byte[] value, Loan loan, Moment sent, Validity lease, Tombstones purges, Hits hits) {
        this.key = key;
        this.value = value;
        this.tags = List.copyOf(loan.getTagsList());
        this.expires = loan.getTtlMs() == 0 ? null : sent.plusMillis(loan.getTtlMs());
        this.sequence = loan.getSequence();
        this.lease = lease;
        this.purges = purges;
        this.hits = hits;
        this.checked = sequence;
        this.sampleDue = sent.nanos();
    }

    /** Null if the key does not exist. The array must not be modified. */
    public byte[] value() {
        return value;
    }

    /** The lease comes first: a renewal follows the invalidations that the later checks must see. */
    boolean isValid(Moment now) {
        if (!lease.holdsAt(now) || sequence < lease.recalledBelow || (expires != null && !now.isBefore(expires))) {
            return false;
        }
        long since = checked;
        long latest = purges.latest();
        if (since >= latest) {
            return true;
        }
        if (purges.cover(key, tags, since)) {
            return false;
        }
        checked = latest;
        return true;
    }

    void countHit(Moment now) {
        hits.count();
        if (now.nanos() - sampleDue >= 0 && hits.sample(key)) {
            sampleDue = now.nanos() + SAMPLE_PAUSE;
        }
        // Writing each time would make the cores contend for the cache line.
        if (!lease.used) {
            lease.used = true;
        }
    }

    int weight() {
        int bytes = OVERHEAD_BYTES + 2 * key.size() + (value == null ? 0 : value.length);
        for (String tag : tags) {
            bytes += TAG_OVERHEAD_BYTES + tag.length();
        }
        return bytes;
    }
}
