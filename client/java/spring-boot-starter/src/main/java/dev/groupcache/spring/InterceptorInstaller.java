// Puts our interceptor in the place of the one that @EnableCaching has configured.
package dev.groupcache.spring;

import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cache.interceptor.CacheAspectSupport;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.core.PriorityOrdered;

/** It has priority, because the creation of an ordinary post-processor can already create the interceptor. */
final class InterceptorInstaller implements BeanPostProcessor, PriorityOrdered {
    private final BeanFactory beans;

    InterceptorInstaller(BeanFactory beans) {
        this.beans = beans;
    }

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean.getClass() == CacheInterceptor.class) {
            return new GroupcacheInterceptor((CacheInterceptor) bean, beans);
        }
        if (bean instanceof CacheAspectSupport) {
            throw new IllegalStateException(
                    "groupcache has to replace the cache interceptor, but the application has a "
                            + bean.getClass().getName()
                            + ". Use @EnableCaching in its default mode, and a CachingConfigurer");
        }
        return bean;
    }
}
