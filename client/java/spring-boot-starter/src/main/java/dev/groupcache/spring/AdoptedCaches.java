// Replaces the caches that one RedisCacheManager returns.
package dev.groupcache.spring;

import java.lang.reflect.Method;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.cache.Cache;
import org.springframework.cache.support.NoOpCache;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;

/** The manager is asked for each call, because a subclass may choose the cache by the tenant. */
final class AdoptedCaches implements ManagerProxy.Handler {
    private static final Log LOG = LogFactory.getLog(AdoptedCaches.class);

    private final String bean;
    private final Adoption adoption;
    private final RedisDatabases databases;
    private final ObjectProvider<GroupcacheCacheManager> manager;
    private final Map<Names, Replacement> replacements = new ConcurrentHashMap<>();
    private final Map<String, String> requestedByActual = new ConcurrentHashMap<>();
    private final Set<String> logged = ConcurrentHashMap.newKeySet();

    private record Names(String requested, String actual) {}

    private record Replacement(Cache original, Cache cache, BooleanSupplier isOutdated) {
        Replacement(Cache original, Cache cache) {
            this(original, cache, () -> false);
        }
    }

    AdoptedCaches(
            String bean, Adoption adoption, RedisDatabases databases, ObjectProvider<GroupcacheCacheManager> manager) {
        this.bean = bean;
        this.adoption = adoption;
        this.databases = databases;
        this.manager = manager;
    }

    static boolean isRedisManager(Object bean) {
        return bean instanceof RedisCacheManager;
    }

    @Override
    public Object handle(Method method, Object[] arguments, EnclosingLoads.Body<Object, Throwable> call)
            throws Throwable {
        if (method.getName().equals("resetCaches") && arguments.length == 0) {
            // It does not call getCache, and may flush the database, with caches that this process has never used.
            try {
                return call.run();
            } finally {
                manager.getObject().clearAdopted(adoption.manager(bean).group());
            }
        }
        Object result = call.run();
        if (ManagerProxy.isGetCache(method) && result instanceof Cache cache && !(cache instanceof AdoptedCache)) {
            return replacementOf((String) arguments[0], cache);
        }
        return result;
    }

    private Cache replacementOf(String requested, Cache original) {
        Names names = new Names(requested, original.getName());
        Replacement known = replacements.get(names);
        if (known == null || known.original() != original || known.isOutdated().getAsBoolean()) {
            known = replace(nameInSettings(names), original);
            replacements.put(names, known);
        }
        return known.cache();
    }

    /** A name from getCacheNames may have a tenant. It stands for the name under which its cache was requested. */
    private String nameInSettings(Names names) {
        // Managers commonly read a TTL from what follows the "#".
        String requested = names.requested().split("#", -1)[0];
        String first = requestedByActual.computeIfAbsent(names.actual(), actual -> requested);
        return requested.equals(names.actual()) ? first : requested;
    }

    private Replacement replace(String name, Cache original) {
        if (!adoption.includes(name)) {
            logOnce(name, "stays in Redis, because groupcache.adopt does not include it");
            return new Replacement(original, original);
        }
        Cache plain =
                original instanceof TransactionAwareCacheDecorator decorator ? decorator.getTargetCache() : original;
        Optional<String> obstacle = obstacle(plain);
        if (obstacle.isPresent()) {
            warnOnce(name, "stays in Redis, because " + obstacle.get());
            return new Replacement(original, original);
        }
        return adopt(name, original, (RedisCache) plain);
    }

    private Replacement adopt(String name, Cache original, RedisCache plain) {
        String group = groupOf(bean, name);
        Optional<String> database = databases.of(bean, plain);
        Set<String> used =
                database.map(own -> databases.use(own, group, plain.getName())).orElse(Set.of());
        boolean isAlone = used.size() == 1;
        if (isAlone) {
            logOnce(name, "is adopted");
        } else {
            warnOfSeveralDatabases(name, used);
        }
        // Another process may so far have used this name only in another database, and so have cached that one's
        // values.
        Supplier<String> secret = () -> adoption.secret()
                + database.filter(own -> databases.mayHaveOther(
                                own, other -> groupOf(other, name).equals(group)))
                        .orElse("");
        GroupcacheCache ours =
                manager.getObject().adopt(name, plain.getName(), group, new AdoptedLayout(plain, secret));
        AdoptedRedisCache adopted = new AdoptedRedisCache(plain, inStage(plain, ours, isAlone));
        Cache cache = original == plain ? adopted : new AdoptedDecorator(adopted, inStage(original, ours, isAlone));
        return new Replacement(original, cache, () -> isAlone && used.size() > 1);
    }

    private String groupOf(String managerBean, String cache) {
        return manager.getObject().groupOf(cache, adoption.manager(managerBean).group());
    }

    /** After the first stage, Redis may have missed evictions, so a cache that the group cannot serve reads neither. */
    private Cache inStage(Cache original, GroupcacheCache ours, boolean groupCanServe) {
        if (adoption.stage() == Adoption.Stage.PREPARE) {
            return new MigratingCache(original, ours);
        }
        Cache both = new MigratingCache(ours, ImmediateRedisCache.of(original));
        if (!groupCanServe) {
            return new MigratingCache(new NoOpCache(ours.getName()), both);
        }
        return adoption.stage() == Adoption.Stage.SERVE ? both : ours;
    }

    private void warnOfSeveralDatabases(String name, Set<String> used) {
        String effect = adoption.stage() == Adoption.Stage.PREPARE
                ? "stays in Redis, and later stages will not cache it"
                : "is not cached";
        String settings = "groupcache.adopt.managers." + bean;
        String cause = used.isEmpty()
                ? "its manager may choose a Redis database for each call. If it does, list the cache in"
                        + " groupcache.adopt.except. Otherwise set " + settings + ".single-database=true"
                : "it is in several Redis databases, " + used + ". Give each its own group, as with " + settings
                        + ".group";
        warnOnce(name, effect + ", because " + cause);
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

    private void warnOnce(String name, String status) {
        if (logged.add(name + status)) {
            LOG.warn("Cache '" + name + "' " + status);
        }
    }

    private void logOnce(String name, String status) {
        if (logged.add(name + status)) {
            LOG.info("Cache '" + name + "' " + status);
        }
    }
}
