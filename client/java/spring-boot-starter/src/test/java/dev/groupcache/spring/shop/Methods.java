// One method for each use of the annotations. A test passes in what the method does.
package dev.groupcache.spring.shop;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Supplier;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.Caching;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

public class Methods {
    @Cacheable(cacheNames = "a", key = "#key")
    public Object get(Object key, Supplier<?> body) {
        return body.get();
    }

    @Cacheable(cacheNames = "a", key = "#key", sync = true)
    public Object sync(Object key, Supplier<?> body) {
        return body.get();
    }

    @Cacheable(cacheNames = "a", key = "#key")
    public Object checked(Object key, Callable<?> body) throws Exception {
        return body.call();
    }

    @Cacheable(cacheNames = "a", key = "#key", condition = "#key != 'skipped'", unless = "#result == 'unwanted'")
    public Object conditional(Object key, Supplier<?> body) {
        return body.get();
    }

    @Cacheable(cacheNames = "a", key = "#key")
    public Optional<String> optional(Object key, String value) {
        return Optional.ofNullable(value);
    }

    @Cacheable(cacheNames = "a", key = "#key")
    public List<Long> numbers(Object key, List<Long> value) {
        return value;
    }

    @Cacheable(cacheNames = "ab", key = "#key")
    public Object other(Object key, Supplier<?> body) {
        return body.get();
    }

    @Cacheable(
            cacheNames = {"a", "ab"},
            key = "#key")
    public Object both(Object key, Supplier<?> body) {
        return body.get();
    }

    @Cacheable(cacheNames = "brief", key = "#key")
    public Object brief(Object key, Object value) {
        return value;
    }

    @Caching(
            cacheable = {
                @Cacheable(cacheNames = "local", key = "#key", cacheManager = "localCaches"),
                @Cacheable(cacheNames = "a", key = "#key", cacheManager = "groupcacheCacheManager")
            })
    public Object mixed(Object key, Object value) {
        return value;
    }

    @Cacheable(cacheNames = "a", key = "#key", condition = "!#refresh")
    @CachePut(cacheNames = "a", key = "#key", condition = "#refresh && #result != null")
    public Object refreshable(Object key, boolean refresh, Object value) {
        return value;
    }

    @CachePut(cacheNames = "a", key = "#key")
    public Object put(Object key, Object value) {
        return value;
    }

    @CachePut(
            cacheNames = {"a", "ab"},
            key = "#key")
    @CacheEvict(cacheNames = "brief", key = "#key")
    public Object putAndEvict(Object key, Object value) {
        return value;
    }

    @CachePut(cacheNames = "a", key = "#key")
    public CompletableFuture<Object> putFuture(Object key, CompletableFuture<Object> body) {
        return body;
    }

    @CacheEvict(cacheNames = "a", key = "#key")
    public void evict(Object key) {}

    @CacheEvict(cacheNames = "a", allEntries = true)
    public void evictAll() {}

    @Cacheable(cacheNames = "a", key = "#key")
    public CompletableFuture<Object> future(Object key, Supplier<CompletableFuture<Object>> body) {
        return body.get();
    }

    @Cacheable(cacheNames = "a", key = "#key")
    public Mono<Object> mono(Object key, Mono<Object> body) {
        return body;
    }

    @Cacheable(cacheNames = "a", key = "#key")
    public Flux<String> flux(Object key, Flux<String> body) {
        return body;
    }

    @CacheEvict(cacheNames = "a", key = "#key")
    public CompletableFuture<Object> evictFuture(Object key, CompletableFuture<Object> body) {
        return body;
    }

    @CacheEvict(cacheNames = "a", key = "#key")
    public Future<Object> evictPlainFuture(Object key, CompletableFuture<Object> body) {
        return body;
    }

    @CacheEvict(cacheNames = "a", key = "#key")
    public Mono<Object> evictMono(Object key, Mono<Object> body) {
        return body;
    }
}
