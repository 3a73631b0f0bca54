// Replaces the cache manager that Spring Boot has chosen by the class path.
package dev.groupcache.spring;

import java.util.Locale;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.BeanDefinitionRegistryPostProcessor;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.cache.CacheManager;
import org.springframework.context.annotation.ContextAnnotationAutowireCandidateResolver;
import org.springframework.core.annotation.AnnotationAwareOrderComparator;
import org.springframework.core.env.Environment;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.core.io.ResourceLoader;
import org.springframework.util.ClassUtils;

/**
 * Making Boot back off would also drop the provider's own beans, such as the JCache manager that Hibernate's
 * second-level cache uses. A manager that the application defines stays.
 */
final class BootManagerReplacer implements BeanDefinitionRegistryPostProcessor {
    static final String REPLACEMENT = "groupcacheCacheManager";

    private static final Log LOG = LogFactory.getLog(BootManagerReplacer.class);
    private static final String NAME = "cacheManager";

    private final boolean isAdopted;
    private BeanDefinition replaced;

    /** A manager that is adopted stays, too. */
    BootManagerReplacer(boolean isAdopted) {
        this.isAdopted = isAdopted;
    }

    @Override
    public void postProcessBeanDefinitionRegistry(BeanDefinitionRegistry registry) {
        if (isAdopted || !registry.containsBeanDefinition(NAME)) {
            return;
        }
        String configuration = registry.getBeanDefinition(NAME).getFactoryBeanName();
        if (configuration != null && configuration.startsWith("org.springframework.boot.")) {
            replaced = registry.getBeanDefinition(NAME);
            registry.removeBeanDefinition(NAME);
            registry.registerAlias(REPLACEMENT, NAME);
        }
    }

    /** Logs what the replacement leaves out. */
    ReplacedManager inspect(ConfigurableListableBeanFactory beans, Environment environment, boolean hasTtl) {
        if (replaced == null) {
            return ReplacedManager.NONE;
        }
        String provider = ClassUtils.getShortName(replaced.getFactoryBeanName())
                .replace("CacheConfiguration", "")
                .toLowerCase(Locale.ROOT);
        if (provider.equals("redis")) {
            LOG.info("groupcache replaces Boot's RedisCacheManager, of whose settings only the key prefixes apply");
            return new ReplacedRedisManager(createReplaced(beans));
        }
        if (!provider.equals("simple") && !hasTtl) {
            LOG.warn("groupcache replaces Boot's cache manager, so the TTLs and sizes from spring.cache." + provider
                    + " or that provider's beans do not apply. Set groupcache.ttl");
        }
        if (Binder.get(environment)
                .bind("spring.cache.redis", Bindable.mapOf(String.class, Object.class))
                .isBound()) {
            LOG.warn("spring.cache.redis has no effect. If its key-prefix separated services, give each its own group");
        }
        return ReplacedManager.NONE;
    }

    /** Only the finished manager shows what customizers have set. A child factory hides it from the application. */
    private CacheManager createReplaced(ConfigurableListableBeanFactory beans) {
        DefaultListableBeanFactory child = new DefaultListableBeanFactory(beans);
        child.setBeanClassLoader(beans.getBeanClassLoader());
        child.setAutowireCandidateResolver(new ContextAnnotationAutowireCandidateResolver());
        child.setDependencyComparator(AnnotationAwareOrderComparator.INSTANCE);
        child.registerResolvableDependency(ResourceLoader.class, new DefaultResourceLoader(beans.getBeanClassLoader()));
        child.registerBeanDefinition(NAME, replaced);
        return child.getBean(NAME, CacheManager.class);
    }
}
