// A running Spring Boot application with Tomcat, Hibernate and open-in-view.
package dev.groupcache.spring.shop;

import io.micrometer.core.instrument.MeterRegistry;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

public final class Shop implements AutoCloseable {
    private static final Map<String, Runnable> HANDLERS = new ConcurrentHashMap<>();

    private final ConfigurableApplicationContext context;

    /** With the annotations in this order, Spring puts the transaction advice outside the cache advice. */
    @SpringBootConfiguration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    @EnableTransactionManagement(proxyTargetClass = true)
    @EnableCaching
    @Import({Methods.class, Products.class, Requests.class})
    static class Application {}

    @RestController
    static class Requests {
        @GetMapping("/run/{id}")
        void run(@PathVariable String id) {
            HANDLERS.remove(id).run();
        }
    }

    public Shop(String address, String... properties) {
        context = new SpringApplicationBuilder(Application.class)
                .properties(
                        "groupcache.address=" + address,
                        "groupcache.read-timeout=120s",
                        "groupcache.write-timeout=60s",
                        "groupcache.allowed-packages=org.hibernate",
                        "groupcache.caches.brief.ttl=100ms",
                        "management.endpoint.health.show-details=always",
                        "management.health.redis.enabled=false",
                        "server.address=127.0.0.1",
                        "server.port=0",
                        "server.shutdown=immediate",
                        "spring.datasource.url=jdbc:h2:mem:shop;DB_CLOSE_DELAY=-1;DB_CLOSE_ON_EXIT=FALSE",
                        "spring.jpa.hibernate.ddl-auto=update",
                        "spring.jpa.open-in-view=true",
                        "spring.main.banner-mode=off")
                .properties(properties)
                .registerShutdownHook(false)
                .run();
    }

    public <T> T bean(Class<T> type) {
        return context.getBean(type);
    }

    public Methods methods() {
        return bean(Methods.class);
    }

    public Products products() {
        return bean(Products.class);
    }

    public Cache cache(String name) {
        return bean(CacheManager.class).getCache(name);
    }

    /** Returns null for a miss. */
    public Object cached(String cache, Object key) {
        return cache(cache).get(key, Object.class);
    }

    public double count(String meter, String cache, String... tags) {
        return bean(MeterRegistry.class)
                .get(meter)
                .tag("cache", cache)
                .tags(tags)
                .functionCounter()
                .count();
    }

    public TransactionTemplate transactions() {
        return new TransactionTemplate(bean(PlatformTransactionManager.class));
    }

    public <T> T inTransaction(Supplier<T> work) {
        return transactions().execute(status -> work.get());
    }

    /** Runs the work in a controller, during a real request. */
    public <T> T inRequest(Supplier<T> work) {
        String id = UUID.randomUUID().toString();
        CompletableFuture<T> result = new CompletableFuture<>();
        HANDLERS.put(id, () -> result.completeAsync(work, Runnable::run));
        fetch("/run/" + id);
        return result.join();
    }

    /** Fails unless the status is a success. */
    public String fetch(String path) {
        try (InputStream body = url(path).openStream()) {
            return new String(body.readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    public int status(String method, String path) throws IOException {
        HttpURLConnection request = (HttpURLConnection) url(path).openConnection();
        request.setRequestMethod(method);
        return request.getResponseCode();
    }

    private URL url(String path) throws IOException {
        String port = context.getEnvironment().getProperty("local.server.port");
        return URI.create("http://127.0.0.1:" + port + path).toURL();
    }

    @Override
    public void close() {
        context.close();
    }
}
