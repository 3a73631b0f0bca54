// Configures the metrics and the health indicator.
package dev.groupcache.spring;

import dev.groupcache.GroupcacheClient;
import io.micrometer.core.instrument.binder.MeterBinder;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Configures the metrics and the health indicator. The types of the latter moved in Boot 4. */
@AutoConfiguration(after = GroupcacheAutoConfiguration.class)
@ConditionalOnBean(GroupcacheCacheManager.class)
public final class GroupcacheActuatorAutoConfiguration {
    private static final String HEALTH_ENABLED =
            "${management.health.groupcache.enabled:${management.health.defaults.enabled:true}}";

    GroupcacheActuatorAutoConfiguration() {}

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class Metrics {
        /** Boot itself binds only the caches that exist at the start. */
        @Bean
        MeterBinder groupcacheMeterBinder(GroupcacheCacheManager manager) {
            return registry -> manager.observe(cache -> new CacheMeters(cache).bindTo(registry));
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    @ConditionalOnExpression(HEALTH_ENABLED)
    static class Boot3Health {
        @Bean
        HealthIndicator groupcacheHealthIndicator(GroupcacheClient client, GroupcacheCacheManager manager) {
            return () -> {
                HealthCheck.Result result = HealthCheck.run(client, manager.groups());
                return Health.status(result.status())
                        .withDetails(result.errors())
                        .build();
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(org.springframework.boot.health.contributor.HealthIndicator.class)
    @ConditionalOnExpression(HEALTH_ENABLED)
    static class Boot4Health {
        @Bean
        org.springframework.boot.health.contributor.HealthIndicator groupcacheHealthIndicator(
                GroupcacheClient client, GroupcacheCacheManager manager) {
            return () -> {
                HealthCheck.Result result = HealthCheck.run(client, manager.groups());
                return org.springframework.boot.health.contributor.Health.status(result.status())
                        .withDetails(result.errors())
                        .build();
            };
        }
    }
}
