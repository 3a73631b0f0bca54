// Replaces the cache manager that Spring Boot has chosen by the class path.
package dev.groupcache.spring;

import java.time.Duration;
import java.util.Locale;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aot.AotDetector;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.BeanDefinitionRegistryPostProcessor;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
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
    private final boolean isAotBuild;
    private BeanDefinition replaced;

    /** A manager that is adopted stays, too. */
    BootManagerReplacer(Environment environment) {
        this.isAdopted = Adoption.of(environment).isPresent();
        this.isAotBuild = environment.getProperty("spring.aot.processing", Boolean.class, false);
    }

    @Override
    public void postProcessBeanDefinitionRegistry(BeanDefinitionRegistry registry) {
        if (isAdopted || !registry.containsBeanDefinition(NAME)) {
            return;
        }
        String configuration = registry.getBeanDefinition(NAME).getFactoryBeanName();
        if (configuration != null && configuration.startsWith("org.springframework.boot.")) {
            replaced = registry.getBeanDefinition(NAME);
            // The build drops the definition, so nothing could read it at run time.
            if (isAotBuild && !provider().equals("simple")) {
                throw new IllegalStateException("an AOT build would lose the key prefixes and TTLs of Boot's cache"
                        + " manager for " + provider() + ". Set groupcache.adopt for Redis, or else set"
                        + " spring.cache.type=simple and groupcache.ttl, and add any tenant to the keys");
            }
            registry.removeBeanDefinition(NAME);
            registry.registerAlias(REPLACEMENT, NAME);
        }
    }

    /** Returns the settings that still apply. The start fails if a TTL could be lost. */
    ReplacedManager inspect(ConfigurableListableBeanFactory beans, Environment environment, boolean hasTtl) {
        if (replaced == null) {
            // An AOT build has already removed Boot's manager.
            return AotDetector.useGeneratedArtifacts() && !isAdopted
                    ? withRedisProperties(ReplacedManager.NONE, Binder.get(environment))
                    : ReplacedManager.NONE;
        }
        String provider = provider();
        if (provider.equals("redis")) {
            LOG.info("groupcache replaces Boot's RedisCacheManager, and applies its key prefixes and TTLs");
            return new ReplacedRedisManager(createReplaced(beans));
        }
        ReplacedManager manager = ReplacedManager.NONE;
        if (provider.equals("caffeine")) {
            manager = new ReplacedCaffeineManager(createReplaced(beans));
        } else if (!provider.equals("simple") && !hasTtl) {
            throw new IllegalStateException("groupcache replaces Boot's cache manager for " + provider
                    + ", and cannot read its TTLs. Set groupcache.ttl");
        }
        return withRedisProperties(manager, Binder.get(environment));
    }

    private String provider() {
        return ClassUtils.getShortName(replaced.getFactoryBeanName())
                .replace("CacheConfiguration", "")
                .toLowerCase(Locale.ROOT);
    }

    /** An application may have replaced its Redis dependency with the starter, and kept the properties. */
    private static ReplacedManager withRedisProperties(ReplacedManager manager, Binder properties) {
        if (properties.bind("spring.cache.redis.key-prefix", String.class).isBound()) {
            LOG.warn("spring.cache.redis.key-prefix has no effect. If it separated services, give each its own group");
        }
        Duration ttl = properties
                .bind("spring.cache.redis.time-to-live", Duration.class)
                .orElse(Duration.ZERO);
        if (ttl.compareTo(Duration.ZERO) <= 0) {
            return manager;
        }
        return (cache, hasTtl, counts) -> {
            ReplacedManager.Settings own = manager.settingsOf(cache, hasTtl, counts);
            return own.ttl() == null ? ReplacedManager.Settings.ofTtl(ttl) : own;
        };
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
