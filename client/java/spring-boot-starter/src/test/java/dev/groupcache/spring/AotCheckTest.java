// An application that was compiled ahead of time does not ignore the starter's settings.
package dev.groupcache.spring;

import static org.assertj.core.api.Assertions.assertThatNoException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.aot.AotDetector;
import org.springframework.boot.Banner;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.aot.AotApplicationContextInitializer;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.core.SpringProperties;

class AotCheckTest {
    private static final String ADDRESS = "--groupcache.address=127.0.0.1:1";

    @BeforeEach
    void useGeneratedCode() {
        SpringProperties.setFlag(AotDetector.AOT_ENABLED);
    }

    @AfterEach
    void reset() {
        SpringProperties.setProperty(AotDetector.AOT_ENABLED, null);
    }

    @Test
    void anAddressFailsTheStartIfTheBuildHadNone() {
        assertThatThrownBy(() -> builtWith("cacheManager").run(ADDRESS)).hasMessageContaining("AOT build");
    }

    @Test
    void settingsThatMatchTheBuildAreAccepted() {
        assertThatNoException().isThrownBy(() -> {
            builtWith("groupcacheCacheManager").run(ADDRESS).close();
            builtWith("cacheManager").run().close();
            builtWith("cacheManager").run(ADDRESS, "--spring.cache.type=none").close();
        });
    }

    @Test
    void adoptionFailsTheStartOfANativeImage() {
        SpringApplicationBuilder image = builtWith("groupcacheCacheManager")
                .initializers(new AotCheck(true))
                .properties(
                        "groupcache.adopt.caches=*",
                        "groupcache.adopt.stage=done",
                        "groupcache.adopt.secret=" + "s".repeat(32));
        assertThatThrownBy(() -> image.run(ADDRESS)).hasMessageContaining("native image");
    }

    /** Like generated code, its initializer registers beans without evaluating any condition. */
    private static SpringApplicationBuilder builtWith(String bean) {
        AotApplicationContextInitializer<GenericApplicationContext> generated =
                context -> context.registerBean(bean, Object.class);
        return new SpringApplicationBuilder(AotCheckTest.class)
                .web(WebApplicationType.NONE)
                .bannerMode(Banner.Mode.OFF)
                .registerShutdownHook(false)
                .initializers(generated);
    }
}
