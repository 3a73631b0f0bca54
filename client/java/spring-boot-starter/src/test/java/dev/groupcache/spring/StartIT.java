// The first calls of an application: cached if the cache is up, and explained if it is not.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheClient;
import dev.groupcache.spring.shop.Methods;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;

@ExtendWith(Deployment.Shared.class)
class StartIT {
    private final String addresses;
    private final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();

    @RegisterExtension
    final Warnings warnings = new Warnings();

    StartIT(Deployment deployment) {
        addresses = deployment.cluster().addresses();
    }

    @AfterEach
    void close() {
        context.close();
    }

    @Test
    void theStartWaitsForAConnectionSoTheFirstCallIsCached() {
        Methods methods = start(addresses, "spring");
        assertThat(context.getBean(GroupcacheClient.class).stats().connections())
                .isPositive();
        String key = Deployment.newKey();
        assertThat(methods.get(key, () -> "first")).isEqualTo("first");
        assertThat(methods.get(key, () -> "second")).isEqualTo("first");
    }

    @Test
    void theClientIsClosedWithTheApplication() {
        start(addresses, "spring");
        GroupcacheClient client = context.getBean(GroupcacheClient.class);
        context.close();
        assertThat(client.stats().connections()).isZero();
    }

    @Test
    void anUnknownGroupIsReportedAtTheStart() {
        start(addresses, "misspelled");
        assertThat(warnings.all()).anyMatch(warning -> warning.contains("misspelled"));
    }

    @Test
    void aCacheThatHangsStopsNeitherTheStartNorReadsAndIsNamed() throws IOException {
        try (ServerSocket silent = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"))) {
            String address = "127.0.0.1:" + silent.getLocalPort();
            Methods methods = start(address, "spring");
            assertThat(warnings.all()).anyMatch(warning -> warning.startsWith("Group") && warning.contains(address));
            // On a slow host, the start can end before the first attempt to connect does.
            GroupcacheClient client = context.getBean(GroupcacheClient.class);
            eventually().until(() -> {
                HealthCheck.Result health = HealthCheck.run(client, Set.of("spring"));
                return health.errors().get("spring").contains("does not respond");
            });
            assertThat(methods.get(1, () -> "direct")).isEqualTo("direct");
            assertThat(warnings.all())
                    .anySatisfy(warning -> assertThat(warning).contains("Cache 'a'", address, "does not respond"));
        }
    }

    private Methods start(String address, String group) {
        Map<String, Object> properties = Map.of(
                "groupcache.address",
                address,
                "groupcache.group",
                group,
                "groupcache.read-timeout",
                "120s",
                "groupcache.write-timeout",
                "1s");
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        context.register(AutoConfigurationTest.Application.class);
        context.refresh();
        return context.getBean(Methods.class);
    }
}
