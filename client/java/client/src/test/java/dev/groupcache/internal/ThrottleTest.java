// Reads are throttled while their node refuses them.
package dev.groupcache.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import java.time.Duration;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class ThrottleTest {
    private static final Duration LIMIT = Duration.ofMinutes(2);

    private final Throttle throttle = new Throttle();

    @Test
    void onlyTheRefusedGroupIsThrottledAndOnlyForAWhile() {
        await().atMost(LIMIT).pollInSameThread().until(() -> {
            IntStream.range(0, 100).forEach(unused -> throttle.recordRefused(query("refused")));
            return allowed("refused") < 500;
        });
        assertThat(allowed("other")).isEqualTo(1000);
        await().atMost(LIMIT).pollInSameThread().until(() -> allowed("refused") == 1000);
    }

    private long allowed(String group) {
        return IntStream.range(0, 1000)
                .filter(unused -> throttle.allows(query(group)))
                .count();
    }

    private static Query query(String group) {
        return new Query(group, Query.Mode.GET, 0, Loop.millis(5000), false, null, String.class);
    }
}
