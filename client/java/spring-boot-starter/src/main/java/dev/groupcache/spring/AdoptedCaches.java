// Replaces the caches that one RedisCacheManager returns.
package dev.groupcache.spring;

import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.cache.Cache;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;

/** The manager is asked for each call, because a subclass may choose the cache by the tenant. */
final class AdoptedCaches implements MethodInterceptor {
    private static final Log LOG = LogFactory.getLog(AdoptedCaches.class);

    private final Adoption adoption;
    private final ObjectProvider<GroupcacheCacheManager> manager;
    private final Map<Names, Replacement> replacements = new ConcurrentHashMap<>();
    private final Set<String> logged = ConcurrentHashMap.newKeySet();

    private record Names(String requested, String actual) {}

    private record Replacement(Cache original, Cache cache) {}

    AdoptedCaches(Adoption adoption, ObjectProvider<GroupcacheCacheManager> manager) {
        this.adoption = adoption;
        this.manager = manager;
    }

    static boolean isRedisManager(Object bean) {
        return bean instanceof RedisCacheManager;
    }

    /** It is a subclass, so that the bean can still be injected by its own type. */
    Object proxy(Object redisManager) {
        ProxyFactory factory = new ProxyFactory(redisManager);
        factory.setProxyTargetClass(true);
        factory.addAdvice(this);
        return factory.getProxy();
    }

    @Override
    public Object invoke(MethodInvocation invocation) throws Throwable {
        Object result = invocation.proceed();
        if (!invocation.getMethod().getName().equals("getCache")
                || !(result instanceof Cache original)
                || invocation.getArguments().length != 1
                || !(invocation.getArguments()[0] instanceof String requested)) {
            return result;
        }
        Names names = new Names(requested, original.getName());
        Replacement known = replacements.get(names);
        if (known == null || known.original() != original) {
            // Managers commonly read a TTL from what follows the "#".
            known = new Replacement(original, replace(requested.split("#", -1)[0], original));
            replacements.put(names, known);
        }
        return known.cache();
    }

    private Cache replace(String name, Cache original) {
        if (!adoption.includes(name)) {
            logOnce(name, "stays in Redis, because groupcache.adopt does not include it");
            return original;
        }
        Cache plain =
                original instanceof TransactionAwareCacheDecorator decorator ? decorator.getTargetCache() : original;
        Optional<String> obstacle = obstacle(plain);
        if (obstacle.isPresent()) {
            if (logged.add(name + obstacle.get())) {
                LOG.warn("Cache '" + name + "' stays in Redis, because " + obstacle.get());
            }
            return original;
        }
        logOnce(name, "is adopted");
        GroupcacheCache ours = manager.getObject()
                .adopt(name, original.getName(), new AdoptedLayout((RedisCache) plain, adoption.secret()));
        AdoptedRedisCache adopted = new AdoptedRedisCache((RedisCache) plain, inStage(plain, ours), ours);
        return original == plain ? adopted : new AdoptedDecorator(adopted, inStage(original, ours));
    }

    private Cache inStage(Cache original, GroupcacheCache ours) {
        return switch (adoption.stage()) {
            case PREPARE -> new MigratingCache(original, ours);
            case SERVE -> new MigratingCache(ours, original);
            case DONE -> ours;
        };
    }

    /** A subclass or a writer can add a tenant that the configuration does not show. */
    private static Optional<String> obstacle(Cache cache) {
        if (cache.getClass() != RedisCache.class) {
            return Optional.of("it is a " + cache.getClass().getName());
        }
        RedisCache redis = (RedisCache) cache;
        Class<?> writer = redis.getNativeCache().getClass();
        if (writer.getPackage() != RedisCacheWriter.class.getPackage()) {
            return Optional.of("its writer is a " + writer.getName());
        }
        if (redis.getCacheConfiguration().isTimeToIdleEnabled()) {
            return Optional.of("it has a time to idle");
        }
        return redis.getCacheConfiguration().usePrefix() ? Optional.empty() : Optional.of("its keys have no prefix");
    }

    private void logOnce(String name, String status) {
        if (logged.add(name + status)) {
            LOG.info("Cache '" + name + "' " + status);
        }
    }
}
