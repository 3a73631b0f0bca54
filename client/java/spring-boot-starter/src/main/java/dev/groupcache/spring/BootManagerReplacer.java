// Replaces the cache manager that Spring Boot has chosen by the class path.
package dev.groupcache.spring;

import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.BeanDefinitionRegistryPostProcessor;

/**
 * Making Boot back off would also drop the provider's own beans, such as the JCache manager that Hibernate's
 * second-level cache uses. A manager that the application defines stays.
 */
final class BootManagerReplacer implements BeanDefinitionRegistryPostProcessor {
    static final String REPLACEMENT = "groupcacheCacheManager";

    private static final String NAME = "cacheManager";

    @Override
    public void postProcessBeanDefinitionRegistry(BeanDefinitionRegistry registry) {
        if (!registry.containsBeanDefinition(NAME)) {
            return;
        }
        String configuration = registry.getBeanDefinition(NAME).getFactoryBeanName();
        if (configuration != null && configuration.startsWith("org.springframework.boot.")) {
            registry.removeBeanDefinition(NAME);
            registry.registerAlias(REPLACEMENT, NAME);
        }
    }
}
