// Fails the start of an application that was compiled ahead of time, if its settings cannot take effect.
package dev.groupcache.spring;

import org.springframework.aot.AotDetector;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NativeDetector;

/** It is no auto-configuration, because an AOT build evaluates their conditions once, with the build's properties. */
final class AotCheck implements ApplicationContextInitializer<ConfigurableApplicationContext> {
    private final boolean isNativeImage;

    AotCheck() {
        this(NativeDetector.inNativeImage());
    }

    AotCheck(boolean isNativeImage) {
        this.isNativeImage = isNativeImage;
    }

    @Override
    public void initialize(ConfigurableApplicationContext context) {
        if (!AotDetector.useGeneratedArtifacts()) {
            return;
        }
        context.addBeanFactoryPostProcessor(beans -> {
            if (GroupcacheCondition.isCachingOff(context.getEnvironment())
                    || !GroupcacheCondition.hasAddress(context.getEnvironment())) {
                return;
            }
            if (!beans.containsBeanDefinition(BootManagerReplacer.REPLACEMENT)) {
                throw new IllegalStateException("groupcache.address is set, but the AOT build has left out the starter."
                        + " Set groupcache.address in that build too, to any value");
            }
            if (isNativeImage && Adoption.of(context.getEnvironment()).isPresent()) {
                throw new IllegalStateException("groupcache.adopt does not work in a native image, because it generates"
                        + " classes at run time. Run the application on a JVM");
            }
        });
    }
}
