// Knows which Redis database each adopted manager uses, because a key in a group does not say that.
package dev.groupcache.spring;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.cache.CacheManager;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.util.ClassUtils;

/** It never asks Redis, which may be stopped. Spring has no public way from a manager to its connection factory. */
final class RedisDatabases {
    /** Any other factory may choose a database for each call. */
    private static final Set<String> SINGLE_DATABASE_FACTORIES = Set.of(
            "org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory",
            "org.springframework.data.redis.connection.jedis.JedisConnectionFactory",
            "org.redisson.spring.data.connection.RedissonConnectionFactory");

    private record Database(String name, Object factory) {}

    private final Adoption adoption;
    private final ConfigurableListableBeanFactory beans;
    private final Map<String, Database> byManager = new ConcurrentHashMap<>();
    private final Map<List<String>, Set<String>> byGroupAndCache = new ConcurrentHashMap<>();
    private volatile boolean hasAllManagers;

    RedisDatabases(Adoption adoption, ConfigurableListableBeanFactory beans) {
        this.adoption = adoption;
        this.beans = beans;
    }

    /** A bean that is no singleton may have an instance for each tenant. */
    void add(String bean, Object manager, boolean isSingleton) {
        Object factory = field(field(manager, "cacheWriter"), "connectionFactory");
        if (adoption.manager(bean).singleDatabase() || isSingleton && hasOneDatabase(factory)) {
            byManager.put(bean, new Database(nameOf(factory, bean), factory));
        }
    }

    void allManagersAdded() {
        hasAllManagers = true;
    }

    /** It is empty if the database can differ between calls, as when a subclass has a writer for each tenant. */
    Optional<String> of(String bean, RedisCache cache) {
        Object factory = field(cache.getNativeCache(), "connectionFactory");
        return Optional.ofNullable(byManager.get(bean))
                .filter(database ->
                        database.factory() == factory || adoption.manager(bean).singleDatabase())
                .map(Database::name);
    }

    /** Returns a live view of the databases in which this process has used a cache of that group and name. */
    Set<String> use(String database, String group, String cache) {
        Set<String> databases =
                byGroupAndCache.computeIfAbsent(List.of(group, cache), key -> ConcurrentHashMap.newKeySet());
        databases.add(database);
        return databases;
    }

    /** Whether one of these managers has another database, or a manager that is not created yet may have. */
    boolean mayHaveOther(String database, Predicate<String> managers) {
        return !hasAllManagers
                        && Arrays.stream(beans.getBeanNamesForType(CacheManager.class, true, false))
                                .anyMatch(bean ->
                                        !bean.equals(BootManagerReplacer.REPLACEMENT) && !beans.containsSingleton(bean))
                || byManager.entrySet().stream()
                        .anyMatch(other -> !other.getValue().name().equals(database) && managers.test(other.getKey()));
    }

    private static boolean hasOneDatabase(Object factory) {
        return factory != null
                && SINGLE_DATABASE_FACTORIES.contains(ClassUtils.getMethod(factory.getClass(), "getConnection")
                        .getDeclaringClass()
                        .getName());
    }

    /** Without a plain address, as with Sentinel, a factory is named after the first manager that uses it. */
    private String nameOf(Object factory, String bean) {
        Object configuration = Optional.ofNullable(field(factory, "configuration"))
                .orElseGet(() -> field(factory, "standaloneConfig"));
        if (configuration instanceof RedisStandaloneConfiguration address) {
            return address.getHostName() + ":" + address.getPort() + "/" + address.getDatabase();
        }
        return byManager.values().stream()
                .filter(database -> factory != null && database.factory() == factory)
                .map(Database::name)
                .findAny()
                .orElse("that of the bean " + bean);
    }

    /** Null if there is no such field. */
    private static Object field(Object target, String name) {
        if (target == null) {
            return null;
        }
        DirectFieldAccessor fields = new DirectFieldAccessor(target);
        return fields.isReadableProperty(name) ? fields.getPropertyValue(name) : null;
    }
}
