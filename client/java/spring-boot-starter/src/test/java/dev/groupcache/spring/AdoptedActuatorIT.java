// Actuator's endpoints in an application whose manager, created by Boot, is adopted.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static dev.groupcache.spring.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.spring.shop.Shop;
import java.io.IOException;
import java.util.List;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(Deployment.Shared.class)
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class AdoptedActuatorIT {
    @AutoClose
    private final Shop shop;

    AdoptedActuatorIT(Deployment deployment) {
        try (RedisServer redis = new RedisServer()) {
            shop = new Shop(
                    deployment.cluster().addresses(),
                    "groupcache.adopt.caches=*",
                    "groupcache.adopt.stage=done",
                    "groupcache.adopt.secret=" + "s".repeat(32),
                    "management.endpoints.web.exposure.include=caches,health",
                    "spring.cache.cache-names=a",
                    "spring.data.redis.host=" + redis.host,
                    "spring.data.redis.port=" + redis.port);
        }
        Deployment.awaitCaching(shop);
    }

    /** The shop turns off Boot's health indicator for Redis, as the documentation advises. */
    @Test
    void inDoneTheApplicationIsHealthyWithoutRedis() {
        eventually()
                .untilAsserted(() -> assertThat(shop.fetch("/actuator/health"))
                        .contains("groupcache")
                        .doesNotContain("redis", "DEGRADED"));
    }

    @Test
    void theCachesEndpointClearsAnAdoptedCache() throws IOException {
        for (String path : List.of("/actuator/caches/a", "/actuator/caches")) {
            String key = newKey();
            shop.methods().put(key, "old");
            assertThat(shop.status("DELETE", path)).isEqualTo(204);
            assertThat(shop.methods().get(key, () -> "new")).isEqualTo("new");
        }
        assertThat(shop.status("DELETE", "/actuator/caches/a?cacheManager=groupcacheCacheManager"))
                .isEqualTo(404);
        assertThat(shop.count("cache.removals", "a", "cache.manager", "groupcache"))
                .isEqualTo(2);
    }
}
