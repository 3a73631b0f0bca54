// When a copy may be served.
package dev.groupcache.internal.near;

import static com.google.protobuf.ByteString.copyFromUtf8;
import static org.assertj.core.api.Assertions.assertThat;

import groupcache.v1.Lending.Invalidation;
import groupcache.v1.Lending.Loan;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class LeaseTest {
    private static final long HOUR = TimeUnit.HOURS.toMillis(1);

    private final NearCache cache = new NearCache(1 << 20);
    private final Lease lease = new Lease();

    @BeforeEach
    void grant() {
        lease.renew(Moment.now(), HOUR);
    }

    @Test
    void aLeaseEndsWhenEitherClockSaysSoAndARenewalRevivesItsCopies() {
        store("a", loan(1));
        Moment now = Moment.now();
        for (Moment sent : List.of(
                new Moment(now.nanos() - TimeUnit.HOURS.toNanos(2), now.wallMillis()),
                new Moment(now.nanos(), now.wallMillis() - 2 * HOUR))) {
            lease.suspend();
            assertThat(served("a")).isEmpty();
            lease.renew(sent, HOUR);
            assertThat(served("a")).isEmpty();
        }
        lease.renew(Moment.now(), HOUR);
        assertThat(served("a")).containsExactly("a");
        lease.release();
        lease.renew(Moment.now(), HOUR);
        assertThat(served("a")).isEmpty();
    }

    @Test
    void aCopyEndsWithItsOwnTtl() {
        Moment now = Moment.now();
        Moment sent = new Moment(now.nanos() - TimeUnit.SECONDS.toNanos(2), now.wallMillis());
        lease.store(
                cache,
                "rows",
                copyFromUtf8("a"),
                new byte[0],
                loan(1).setTtlMs(1000).build(),
                sent);
        assertThat(served("a")).isEmpty();
    }

    @Test
    void anInvalidationCoversOnlyEarlierLoansThatMatchIt() {
        store("a", loan(1));
        store("b", loan(1).addTags("tag"));
        store("c:1", loan(1));
        store("d", loan(1));
        lease.invalidate(invalidation(2)
                .addKeys(copyFromUtf8("a"))
                .addTags("tag")
                .addPrefixes(copyFromUtf8("c:"))
                .build());
        store("c:2", loan(2).addTags("tag"));
        store("c:late", loan(1));
        assertThat(served("a", "b", "c:1", "c:2", "c:late", "d")).containsExactly("c:2", "d");
        lease.invalidate(
                Invalidation.newBuilder().setSequence(3).setRecallBelow(2).build());
        assertThat(served("c:2", "d")).containsExactly("c:2");
        lease.invalidate(invalidation(4).setWholeGroup(true).build());
        assertThat(served("c:2")).isEmpty();
    }

    @Test
    void forgottenAndRepeatedInvalidationsStillCover() {
        store("a", loan(1).addTags("tag-2"));
        for (int sequence = 2; sequence < 5000; sequence++) {
            lease.invalidate(invalidation(sequence).addTags("tag-" + sequence).build());
        }
        store("b", loan(4000).addTags("tag-4999"));
        lease.invalidate(invalidation(3).addTags("tag-4999").build());
        assertThat(served("a", "b")).isEmpty();
    }

    @Test
    void theCacheKeepsItsLimit() {
        for (int key = 0; key < 10_000; key++) {
            store("key" + key, loan(1));
        }
        assertThat(cache.bytes()).isBetween(1L << 19, 1L << 20);
        assertThat(cache.evictions() + cache.entries()).isEqualTo(10_000);
    }

    private void store(String key, Loan.Builder loan) {
        lease.store(cache, "rows", copyFromUtf8(key), new byte[100], loan.build(), Moment.now());
    }

    private List<String> served(String... keys) {
        return Stream.of(keys).filter(key -> cache.get(key) != null).toList();
    }

    private static Loan.Builder loan(long sequence) {
        return Loan.newBuilder().setSequence(sequence);
    }

    private static Invalidation.Builder invalidation(long sequence) {
        return Invalidation.newBuilder().setSequence(sequence).setGroup("rows");
    }
}
