// With each order of the cache and transaction advice, a JPA application behaves in each stage as on plain Redis.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static dev.groupcache.spring.Waiting.spawn;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.spring.shop.Product;
import dev.groupcache.spring.shop.Shop;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceContext;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.MethodBeforeAdvice;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Role;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.serializer.RedisSerializationContext.SerializationPair;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

@ExtendWith(Deployment.Shared.class)
class AdviceOrderIT {
    @AutoClose
    private static final RedisServer REDIS = new RedisServer();

    @RegisterExtension
    final Warnings warnings = new Warnings();

    @AutoClose
    private final Stages stages;

    private final Shop shop;
    private boolean isTransactionAware;

    @EnableTransactionManagement
    @EnableCaching
    static class TransactionFirst {}

    @EnableCaching
    @EnableTransactionManagement
    static class CacheFirst {}

    @EnableCaching
    @EnableTransactionManagement(order = 0)
    static class TransactionFirstByOrder {}

    @EnableTransactionManagement
    @EnableCaching(order = 0)
    static class CacheFirstByOrder {}

    @EnableTransactionManagement
    static class Transactions {}

    static class AccessCheck {
        final AtomicInteger calls = new AtomicInteger();

        @Bean
        @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
        Advisor check() {
            MethodBeforeAdvice count = (method, arguments, target) -> calls.incrementAndGet();
            return new DefaultPointcutAdvisor(AnnotationMatchingPointcut.forMethodAnnotation(Cacheable.class), count);
        }
    }

    @EnableCaching
    static class Caching {}

    @Import({Transactions.class, AccessCheck.class, Caching.class})
    static class CheckBetween {}

    @Transactional(readOnly = true)
    static class Catalog {
        @PersistenceContext
        private EntityManager entities;

        @Cacheable(cacheNames = "tagged", key = "#id")
        public Product serialized(long id, Runnable onLoad) {
            onLoad.run();
            return entities.find(Product.class, id);
        }

        @Cacheable("kept")
        public Product excepted(long id) {
            return entities.find(Product.class, id);
        }

        @Cacheable(cacheNames = "java", unless = "#result.tags.isEmpty()")
        public Product unlessUntagged(long id) {
            return entities.find(Product.class, id);
        }

        @Cacheable(cacheNames = "futures", unless = "#result.tags.isEmpty()")
        public CompletableFuture<Product> completed(long id) {
            return CompletableFuture.completedFuture(entities.find(Product.class, id));
        }

        /** As with an entity's version, the commit changes the result. */
        @Cacheable("tagged")
        @Transactional
        public Product changedByCommit(long id) {
            Product product = entities.find(Product.class, id);
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    product.setName("committed");
                }
            });
            return product;
        }

        @CachePut(cacheNames = "tagged", key = "#id")
        @Transactional
        public Product rename(long id, String name) {
            Product product = entities.find(Product.class, id);
            product.setName(name);
            return product;
        }

        @CacheEvict(cacheNames = "tagged", key = "#id")
        @Transactional
        public String renameAndEvict(long id, String name) {
            entities.find(Product.class, id).setName(name);
            return name.substring(1);
        }
    }

    /** Like a JSON serializer, it reads the lazy collection. */
    static class TagSerializer implements RedisSerializer<Product> {
        @Override
        public byte[] serialize(Product product) {
            return RedisSerializer.string().serialize(product.getName() + "," + String.join(",", product.getTags()));
        }

        @Override
        public Product deserialize(byte[] bytes) {
            String[] fields = RedisSerializer.string().deserialize(bytes).split(",");
            Product product = new Product();
            product.setName(fields[0]);
            product.setTags(Set.of(fields[1]));
            return product;
        }
    }

    AdviceOrderIT(Deployment deployment) {
        stages = new Stages(deployment, REDIS);
        shop = deployment.first();
    }

    @ParameterizedTest
    @ValueSource(classes = {TransactionFirst.class, TransactionFirstByOrder.class})
    void unlessAndTheSerializerCanReadLazyCollections(Class<?> order) {
        List<String> observed = stages.compare(application(order), run -> {
            Catalog catalog = run.bean(Catalog.class);
            long id = shop.products().create("old");
            run.observe("serializer", () -> describe(catalog.serialized(id, () -> {})));
            run.observe("excepted", () -> describe(catalog.excepted(id)));
            run.observe("unless", () -> describe(catalog.unlessUntagged(id)));
            run.observe("hit", () -> describe(awaitHit(catalog, id)));
            run.observe("put", () -> describe(catalog.rename(id, "old")));
        });
        assertThat(observed).allMatch(step -> step.endsWith(": old [sale]"));
    }

    @Test
    void unlessCanReadTheLazyCollectionOfACompletedFuture() {
        long id = shop.products().create("old");
        Catalog catalog =
                stages.start("done", application(TransactionFirst.class)).getBean(Catalog.class);
        assertThat(describe(result(catalog.completed(id)))).isEqualTo("old [sale]");
    }

    @Test
    void aCachedResultHasTheChangesOfItsCommit() {
        long id = shop.products().create("old");
        Catalog catalog =
                stages.start("done", application(TransactionFirst.class)).getBean(Catalog.class);
        catalog.changedByCommit(id);
        shop.products().rename(id, "not loaded");
        assertThat(describe(catalog.serialized(id, () -> {}))).isEqualTo("committed [sale]");
    }

    static Stream<Arguments> ordersAndManagers() {
        return Stream.of(
                        TransactionFirst.class,
                        CacheFirst.class,
                        TransactionFirstByOrder.class,
                        CacheFirstByOrder.class)
                .flatMap(order -> Stream.of(Arguments.of(order, false), Arguments.of(order, true)));
    }

    @ParameterizedTest
    @MethodSource("ordersAndManagers")
    void changesAndRollbacksHaveTheSameEffectAsOnRedis(Class<?> order, boolean isTransactionAware) {
        this.isTransactionAware = isTransactionAware;
        List<String> observed = stages.compare(application(order, RedisSerializer.java()), run -> {
            Catalog catalog = run.bean(Catalog.class);
            long id = shop.products().create("old");
            run.observe("missing row", () -> catalog.unlessUntagged(-1));
            run.observe("first", () -> awaitHit(catalog, id).getName());
            run.observe("put", () -> catalog.rename(id, "put").getName());
            run.observe("after the put", () -> awaitHit(catalog, id).getName());
            run.observe("rollback", () -> catalog.renameAndEvict(id, ""));
            run.observe("after the rollback", () -> awaitHit(catalog, id).getName());
            run.observe("eviction", () -> catalog.renameAndEvict(id, "new"));
            run.observe("after the eviction", () -> awaitHit(catalog, id).getName());
        });
        assertThat(observed).contains("after the put: put", "after the rollback: put", "after the eviction: new");
    }

    @ParameterizedTest
    @ValueSource(classes = {TransactionFirst.class, CacheFirst.class, CacheFirstByOrder.class})
    void aHundredCallersOfATransactionalMethodShareOneLoad(Class<?> order) {
        Catalog catalog =
                stages.start("done", application(order, RedisSerializer.java())).getBean(Catalog.class);
        long id = shop.products().create("old");
        AtomicInteger callers = new AtomicInteger();
        AtomicInteger loads = new AtomicInteger();
        Runnable load = () -> {
            loads.incrementAndGet();
            eventually().until(() -> callers.get() == 100);
        };
        List<CompletableFuture<String>> calls = IntStream.range(0, 100)
                .mapToObj(caller -> spawn(() -> {
                    callers.incrementAndGet();
                    return catalog.serialized(id, load).getName();
                }))
                .toList();
        assertThat(calls).map(Waiting::result).containsOnly("old");
        assertThat(loads).hasValue(1);
        assertThat(warnings.with("do not share loads")).isEmpty();
    }

    @ParameterizedTest
    @CsvSource({"prepare, 0", "done, 1"})
    void anExplicitOrderIsKeptWithAWarningOnceTheGroupServes(String stage, int count) {
        var context = stages.start(stage, application(TransactionFirstByOrder.class));
        Catalog catalog = context.getBean(Catalog.class);
        long id = shop.products().create("old");
        awaitHit(catalog, id);
        long transactions = context.getBean(Scopes.class).transactionsBegun();
        catalog.serialized(id, () -> {});
        assertThat(context.getBean(Scopes.class).transactionsBegun()).isEqualTo(transactions + 1);
        assertThat(warnings.with("do not share loads")).hasSize(count);
    }

    @Test
    void aHitDoesNotSkipAdviceBetweenTheTransactionAndTheCache() {
        var context = stages.start("done", application(CheckBetween.class));
        Catalog catalog = context.getBean(Catalog.class);
        long id = shop.products().create("old");
        awaitHit(catalog, id);
        AtomicInteger checks = context.getBean(AccessCheck.class).calls;
        checks.set(0);
        catalog.serialized(id, () -> {});
        assertThat(checks).hasValue(1);
        assertThat(warnings.with("do not share loads")).hasSize(1);
    }

    /** A result that was read in a transaction is stored in the background. */
    private static Product awaitHit(Catalog catalog, long id) {
        AtomicInteger loads = new AtomicInteger();
        return eventually()
                .until(() -> catalog.serialized(id, loads::incrementAndGet), product -> loads.getAndSet(0) == 0);
    }

    private static String describe(Product product) {
        return product.getName() + " " + product.getTags();
    }

    private Consumer<AnnotationConfigApplicationContext> application(Class<?> order) {
        return application(order, new TagSerializer());
    }

    private Consumer<AnnotationConfigApplicationContext> application(Class<?> order, RedisSerializer<?> serializer) {
        EntityManagerFactory entities = shop.bean(EntityManagerFactory.class);
        RedisCacheConfiguration tagged = RedisCacheConfiguration.defaultCacheConfig()
                .serializeValuesWith(SerializationPair.fromSerializer(serializer));
        return context -> {
            context.register(order, Catalog.class);
            context.getBeanFactory().registerSingleton("entityManagerFactory", entities);
            context.registerBean(JpaTransactionManager.class, () -> new JpaTransactionManager(entities));
            RedisCacheManager manager = RedisCacheManager.builder(RedisServer.immediateWriter(REDIS.connections()))
                    .withCacheConfiguration("tagged", tagged)
                    .withCacheConfiguration("kept", tagged)
                    .build();
            manager.setTransactionAware(isTransactionAware);
            context.registerBean(RedisCacheManager.class, () -> manager);
        };
    }
}
