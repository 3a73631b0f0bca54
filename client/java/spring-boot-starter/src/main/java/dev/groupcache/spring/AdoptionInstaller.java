// Puts a proxy around each RedisCacheManager bean, if adoption is on.
package dev.groupcache.spring;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.cache.CacheManager;
import org.springframework.core.PriorityOrdered;
import org.springframework.util.ClassUtils;

/** It has priority, because the creation of an ordinary post-processor can already create a manager. */
final class AdoptionInstaller implements BeanPostProcessor, PriorityOrdered, SmartInitializingSingleton {
    private static final Log LOG = LogFactory.getLog(AdoptionInstaller.class);
    private static final boolean REDIS = ClassUtils.isPresent(
            "org.springframework.data.redis.cache.RedisCacheManager", AdoptionInstaller.class.getClassLoader());

    private final Optional<Adoption> adoption;
    private final ConfigurableListableBeanFactory beans;
    private final List<String> adopted = new CopyOnWriteArrayList<>();

    /** Null if nothing is adopted. */
    private final RedisDatabases databases;

    AdoptionInstaller(Optional<Adoption> adoption, ConfigurableListableBeanFactory beans) {
        this.adoption = adoption;
        this.beans = beans;
        databases = adoption.isPresent() && REDIS ? new RedisDatabases(adoption.get(), beans) : null;
    }

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (databases == null || !AdoptedCaches.isRedisManager(bean)) {
            return bean;
        }
        adopted.add(name);
        String declared = ScopedProxyUtils.isScopedTarget(name) ? ScopedProxyUtils.getOriginalBeanName(name) : name;
        databases.add(declared, bean, !beans.containsBean(name) || beans.isSingleton(name));
        return ManagerProxy.of(
                bean,
                new AdoptedCaches(
                        declared, adoption.get(), databases, beans.getBeanProvider(GroupcacheCacheManager.class)));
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
        for (String bean : adoption.get().managers().keySet()) {
            if (!adopted.contains(bean)) {
                throw new IllegalStateException("groupcache.adopt.managers names '" + bean
                        + "', but the RedisCacheManager beans are " + adopted);
            }
        }
        databases.allManagersAdded();
        LOG.info("groupcache adopts " + adoption.get() + ", from the beans " + adopted);
    }
}
