// Puts a proxy around each RedisCacheManager bean, if adoption is on.
package dev.groupcache.spring;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cache.CacheManager;
import org.springframework.core.PriorityOrdered;
import org.springframework.util.ClassUtils;

/** It has priority, because the creation of an ordinary post-processor can already create a manager. */
final class AdoptionInstaller implements BeanPostProcessor, PriorityOrdered, SmartInitializingSingleton {
    private static final Log LOG = LogFactory.getLog(AdoptionInstaller.class);
    private static final boolean REDIS = ClassUtils.isPresent(
            "org.springframework.data.redis.cache.RedisCacheManager", AdoptionInstaller.class.getClassLoader());

    private final Optional<Adoption> adoption;
    private final ListableBeanFactory beans;
    private final List<String> adopted = new CopyOnWriteArrayList<>();

    AdoptionInstaller(Optional<Adoption> adoption, ListableBeanFactory beans) {
        this.adoption = adoption;
        this.beans = beans;
    }

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (adoption.isEmpty() || !REDIS || !AdoptedCaches.isRedisManager(bean)) {
            return bean;
        }
        adopted.add(name);
        return new AdoptedCaches(adoption.get(), beans.getBeanProvider(GroupcacheCacheManager.class)).proxy(bean);
    }

    boolean hasAdopted(CacheManager manager) {
        return adopted.stream().anyMatch(name -> beans.getBean(name) == manager);
    }

    @Override
    public void afterSingletonsInstantiated() {
        if (adoption.isEmpty()) {
            return;
        }
        // Creates the managers that are lazy.
        beans.getBeansOfType(CacheManager.class);
        if (adopted.isEmpty()) {
            throw new IllegalStateException("groupcache.adopt is set, but no bean is a RedisCacheManager");
        }
        LOG.info("groupcache adopts " + adoption.get() + ", from the beans " + adopted);
    }
}
