// Configures the client, the cache manager and the interceptor.
package dev.groupcache.spring;

import dev.groupcache.GroupcacheClient;
import jakarta.servlet.DispatcherType;
import java.util.ArrayList;
import java.util.EnumSet;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.ssl.SslManagerBundle;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Fallback;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.Environment;
import org.springframework.core.task.VirtualThreadTaskExecutor;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;
import org.springframework.util.ClassUtils;

/** Applies if {@code groupcache.address} is set, or the application has a {@link GroupcacheClient} bean. */
@AutoConfiguration(
        afterName = {
            "org.springframework.boot.autoconfigure.cache.CacheAutoConfiguration",
            "org.springframework.boot.cache.autoconfigure.CacheAutoConfiguration"
        })
@Conditional(GroupcacheCondition.class)
@EnableConfigurationProperties(GroupcacheProperties.class)
public final class GroupcacheAutoConfiguration {
    /** Beyond this many asynchronous methods that block, the next one runs on the client's thread. */
    private static final int MAX_THREADS = 256;

    private static final String THREAD_NAME = "groupcache-spring-";

    GroupcacheAutoConfiguration() {}

    @Bean
    static InterceptorInstaller groupcacheInterceptorInstaller(BeanFactory beans) {
        return new InterceptorInstaller(beans);
    }

    @Bean
    static TransactionInstaller groupcacheTransactionInstaller(ObjectProvider<Scopes> scopes) {
        return new TransactionInstaller(scopes);
    }

    @Bean
    static BootManagerReplacer groupcacheBootManagerReplacer(Environment environment) {
        return new BootManagerReplacer(environment);
    }

    @Bean
    static AdoptionInstaller groupcacheAdoptionInstaller(
            Environment environment, ConfigurableListableBeanFactory beans) {
        return new AdoptionInstaller(Adoption.of(environment), beans);
    }

    @Bean
    static ClientCloser groupcacheClientCloser() {
        return new ClientCloser();
    }

    @Bean
    static Scopes groupcacheScopes() {
        return new Scopes();
    }

    @Bean
    @ConditionalOnMissingBean
    GroupcacheClient groupcacheClient(
            GroupcacheProperties properties, ObjectProvider<SslBundles> bundles, ConfigurableEnvironment environment) {
        GroupcacheClient.Builder builder = GroupcacheClient.builder(String.join(",", properties.address()));
        // Another component would break the callers of the record's public constructor.
        Binder.get(environment)
                .bind("groupcache.repeat-failed-removals", Boolean.class)
                .ifBound(builder::repeatFailedRemovals);
        if (properties.zone() != null) {
            builder.zone(properties.zone());
        }
        TokenProperty.of(environment).ifPresent(builder::token);
        if (properties.tokenFile() != null) {
            builder.tokenFile(properties.tokenFile());
        }
        if (properties.readTimeout() != null) {
            builder.readTimeout(properties.readTimeout());
        }
        if (properties.writeTimeout() != null) {
            builder.writeTimeout(properties.writeTimeout());
        }
        if (properties.sslBundle() != null) {
            SslManagerBundle managers =
                    bundles.getObject().getBundle(properties.sslBundle()).getManagers();
            builder.tls().trustManagers(managers.getTrustManagers()).keyManagers(managers.getKeyManagers());
        } else if (properties.tls()) {
            builder.tls();
        }
        return builder.build();
    }

    /** It runs after all beans were created, so the client has been connecting meanwhile, and before the first call. */
    @Bean
    SmartInitializingSingleton groupcacheStartCheck(GroupcacheClient client, GroupcacheCacheManager manager) {
        return () -> HealthCheck.runAtStart(client, manager.groups());
    }

    /** Not Boot's executor, whose few threads may all be waiting for the futures that these threads complete. */
    @Bean
    Execution groupcacheExecution(Environment environment, ConfigurableListableBeanFactory beans) {
        boolean virtual = environment.getProperty("spring.threads.virtual.enabled", Boolean.class, false)
                && Runtime.version().feature() >= 21;
        ThreadFactory factory = virtual
                ? new VirtualThreadTaskExecutor(THREAD_NAME).getVirtualThreadFactory()
                : new CustomizableThreadFactory(THREAD_NAME);
        ThreadFactory threads = task -> {
            Thread thread = factory.newThread(task);
            thread.setDaemon(true);
            thread.setContextClassLoader(beans.getBeanClassLoader());
            return thread;
        };
        if (virtual) {
            return new Execution(task -> threads.newThread(task).start());
        }
        // Idle threads end by themselves, so the pool needs no shutdown.
        return new Execution(new ThreadPoolExecutor(
                0,
                MAX_THREADS,
                10,
                TimeUnit.SECONDS,
                new SynchronousQueue<>(),
                threads,
                new ThreadPoolExecutor.CallerRunsPolicy()));
    }

    /** A manager that the application defines remains its default. */
    @Bean(BootManagerReplacer.REPLACEMENT)
    @Fallback
    GroupcacheCacheManager groupcacheCacheManager(
            GroupcacheClient client,
            GroupcacheProperties properties,
            Scopes scopes,
            Execution async,
            BootManagerReplacer replacer,
            Environment environment,
            ConfigurableListableBeanFactory beans) {
        EntryCodec codec = new EntryCodec(format(properties, beans, environment));
        ReplacedManager replaced = replacer.inspect(beans, environment, properties.ttl() != null);
        Optional<Adoption> adoption = Adoption.of(environment);
        List<String> adoptedGroups = adoption.map(Adoption::groups).orElse(List.of());
        GroupcacheCacheManager manager =
                new GroupcacheCacheManager(client, properties, adoptedGroups, codec, replaced, scopes, async);
        if (adoption.isEmpty()) {
            Binder.get(environment)
                    .bind("spring.cache.cache-names", Bindable.listOf(String.class))
                    .ifBound(names -> names.forEach(manager::getCache));
        }
        return manager;
    }

    private static ValueFormat format(
            GroupcacheProperties properties, ConfigurableListableBeanFactory beans, Environment environment) {
        List<String> packages = new ArrayList<>(properties.allowedPackages());
        packages.addAll(ScannedPackages.of(beans, environment));
        ClassLoader loader = beans.getBeanClassLoader();
        AllowedClasses allowed = new AllowedClasses(packages, loader);
        if (properties.format() == GroupcacheProperties.Format.JAVA) {
            return new JavaFormat(allowed);
        }
        if (ClassUtils.isPresent("tools.jackson.databind.json.JsonMapper", loader)) {
            return new JsonFormat(allowed, new Jackson3Mapper(allowed));
        }
        if (ClassUtils.isPresent("com.fasterxml.jackson.databind.json.JsonMapper", loader)) {
            return new JsonFormat(allowed, new Jackson2Mapper(allowed));
        }
        throw new IllegalStateException("groupcache.format=json needs Jackson. Add spring-boot-starter-json");
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
    static class Servlets {
        @Bean
        FilterRegistrationBean<RequestStartFilter> groupcacheRequestStartFilter(Scopes scopes) {
            FilterRegistrationBean<RequestStartFilter> registration =
                    new FilterRegistrationBean<>(new RequestStartFilter(scopes));
            registration.setOrder(Ordered.HIGHEST_PRECEDENCE);
            registration.setDispatcherTypes(EnumSet.allOf(DispatcherType.class));
            return registration;
        }
    }
}
