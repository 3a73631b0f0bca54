// Invalid settings are refused at once, with their cause.
package dev.groupcache;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import dev.groupcache.internal.Target;
import java.nio.file.Path;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ConfigurationTest {
    @Test
    void addressesHaveDefaults() {
        assertThat(Target.parseAll(" cache , https://cache.shop:443/,dns:///a:1,[::1]:2,::1,"))
                .containsExactly(
                        new Target("cache", 8080, false),
                        new Target("cache.shop", 443, true),
                        new Target("a", 1, false),
                        new Target("::1", 2, false),
                        new Target("::1", 8080, false));
    }

    @ParameterizedTest
    @ValueSource(strings = {"", ",", "8080", ":8080", "a:0", "a:65536", "a:b", "redis://a", "a/b", "[a]", "1.2.3"})
    void anInvalidAddressIsNamed(String address) {
        assertThatIllegalArgumentException()
                .isThrownBy(() -> GroupcacheClient.builder(address))
                .withMessageContaining("\"" + address + "\"");
    }

    @Test
    void anAddressWithAPasswordIsRefusedWithoutShowingIt() {
        checkRefusal(() -> GroupcacheClient.builder("u@a"), "\"...@a\"");
        checkRefusal(() -> GroupcacheClient.builder("redis://:secret@a:6379"), "\"...@a:6379\"");
    }

    @Test
    void otherSettingsAreCheckedBeforeAnythingStarts(@TempDir Path directory) {
        Path absent = directory.resolve("absent");
        checkRefusal(() -> builder().token("two words").build(), "token");
        checkRefusal(() -> builder().tokenFile(absent).build(), "absent");
        checkRefusal(() -> builder().token("a").tokenFile(absent).build(), "not both");
        checkRefusal(() -> builder().caCertificate(absent), "absent");
        checkRefusal(() -> builder().zone("süd").build(), "zone");
        checkRefusal(() -> builder().readTimeout(Duration.ZERO), "timeout");
        checkRefusal(() -> Loaded.of("value").withTtl(Duration.ofSeconds(-1)), "TTL");
    }

    private static GroupcacheClient.Builder builder() {
        return GroupcacheClient.builder("127.0.0.1:1");
    }

    private static void checkRefusal(Runnable setting, String cause) {
        assertThatIllegalArgumentException().isThrownBy(setting::run).withMessageContaining(cause);
    }
}
