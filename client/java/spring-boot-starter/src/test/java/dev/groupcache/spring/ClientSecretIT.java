// An application whose only settings are the variables of the operator's Secret.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.nodes.TestCluster;
import dev.groupcache.spring.shop.Methods;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.StandardEnvironment;

class ClientSecretIT {
    private static final String TOKEN = "0123456789abcdef".repeat(4);
    private static final String CONFIGURATION = """
            - {name: spring, loader: Caller, loadTimeoutMilliseconds: 60000}
            access: {secretName: tokens, tokens: [{name: app, verbs: [Get, Set, Remove]}]}
            """;

    @TempDir
    private static Path directory;

    private static TestCluster cluster;

    @RegisterExtension
    final Warnings warnings = new Warnings();

    @BeforeAll
    static void startCluster() throws IOException {
        Files.writeString(directory.resolve("app"), TOKEN);
        cluster = TestCluster.start(1, CONFIGURATION, "--token-dir=" + directory);
    }

    @AfterAll
    static void stopCluster() {
        cluster.close();
    }

    /** Only a new process can have other variables. */
    static final class Application {
        public static void main(String[] arguments) {
            try (var context = new AnnotationConfigApplicationContext(AutoConfigurationTest.Application.class)) {
                awaitCaching(context.getBean(Methods.class));
            }
        }
    }

    @Test
    void theVariablesAloneAreEnough() throws IOException, InterruptedException {
        ProcessBuilder java = new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1",
                "-cp",
                System.getProperty("java.class.path"),
                Application.class.getName());
        java.environment().put("GROUPCACHE_ADDRESS", cluster.addresses());
        java.environment().put("GROUPCACHE_TOKEN", TOKEN + "\n");
        java.environment().put("GROUPCACHE_REDIS_URL", "redis://:" + TOKEN + "@127.0.0.1:1");
        Process process = java.redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertThat(process.waitFor()).as(output).isZero();
        assertThat(output).doesNotContain(TOKEN);
    }

    @Test
    void aTokenFileIsNoConflictWithTheVariable() {
        Map<String, Object> properties =
                Map.of("groupcache.address", cluster.addresses(), "groupcache.token-file", directory + "/app");
        try (var context = start(environment("wrong", properties))) {
            awaitCaching(context.getBean(Methods.class));
        }
    }

    @Test
    void aRefusalIsLoggedWithTheMessageOfTheNodeAndTheMethodRuns() {
        try (var context = start(environment("", Map.of("groupcache.address", cluster.addresses())))) {
            eventually().untilAsserted(() -> {
                assertThat(context.getBean(Methods.class).get(1, () -> "direct"))
                        .isEqualTo("direct");
                assertThat(warnings.with("UNAUTHENTICATED"))
                        .singleElement()
                        .asString()
                        .contains("token");
            });
        }
    }

    @Test
    void aPropertyWinsOverTheVariable() {
        assertThat(tokenProperty("own")).hasValue("own");
        assertThat(tokenProperty("${GROUPCACHE_TOKEN}")).hasValue("variable");
        assertThat(tokenProperty("${ABSENT:}")).isEmpty();
        assertThat(TokenProperty.of(environment("variable", Map.of()))).isEmpty();
    }

    private static Optional<String> tokenProperty(String property) {
        return TokenProperty.of(environment("variable", Map.of("groupcache.token", property)));
    }

    /** The properties come after the variable, as those of application.properties do. */
    private static StandardEnvironment environment(String variable, Map<String, Object> properties) {
        StandardEnvironment environment = new StandardEnvironment() {
            @Override
            public Map<String, Object> getSystemEnvironment() {
                return Map.of("GROUPCACHE_TOKEN", variable);
            }
        };
        environment.getPropertySources().addLast(new MapPropertySource("test", properties));
        return environment;
    }

    private static AnnotationConfigApplicationContext start(StandardEnvironment environment) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        context.setEnvironment(environment);
        context.register(AutoConfigurationTest.Application.class);
        context.refresh();
        return context;
    }

    private static void awaitCaching(Methods methods) {
        eventually().until(() -> {
            String key = Deployment.newKey();
            methods.get(key, () -> "first");
            return methods.get(key, () -> "second").equals("first");
        });
    }
}
