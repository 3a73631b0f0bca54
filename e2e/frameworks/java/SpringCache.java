import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.data.redis.cache.BatchStrategies;
import org.springframework.data.redis.cache.BatchStrategy;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;

/** Spring's cache in Redis, as {@code @Cacheable} and {@code @CacheEvict} call it, and its template for strings. */
public class SpringCache {
  public static void main(String[] arguments) {
    String[] address = arguments[0].split(":");
    var factory =
        new LettuceConnectionFactory(
            new RedisStandaloneConfiguration(address[0], Integer.parseInt(address[1])),
            // A busy machine takes long to clear a large cache.
            LettuceClientConfiguration.builder().commandTimeout(Duration.ofMinutes(5)).build());
    factory.afterPropertiesSet();
    factory.start();
    checkCache(factory);
    checkLargeEntries(cache(factory, BatchStrategies.keys()));
    int keys = Integer.parseInt(arguments[1]);
    checkClear(factory, BatchStrategies.keys(), keys);
    checkClear(factory, BatchStrategies.scan(1_000), 5_000);
    checkTemplate(new StringRedisTemplate(factory));
    factory.destroy();
    System.out.println("ok");
  }

  private static Cache cache(LettuceConnectionFactory factory, BatchStrategy strategy) {
    var settings = RedisCacheConfiguration.defaultCacheConfig().entryTtl(Duration.ofMinutes(1));
    // By default, Spring does not wait for the answer to a put or an evict.
    var writer = RedisCacheWriter.create(factory, it -> it.immediateWrites().batchStrategy(strategy));
    var manager = RedisCacheManager.builder(writer).cacheDefaults(settings).build();
    manager.afterPropertiesSet();
    return manager.getCache("users");
  }

  private static void checkCache(LettuceConnectionFactory factory) {
    Cache cache = cache(factory, BatchStrategies.keys());
    expect(null, cache.get("a"));
    expect("loaded", cache.get("a", () -> "loaded"));
    expect("loaded", cache.get("a").get());
    expect("loaded", cache.putIfAbsent("a", "other").get());
    cache.put("b", "2");
    expect(true, cache.evictIfPresent("b"));
    expect(false, cache.evictIfPresent("b"));
    cache.put("c", null);
    expect(null, cache.get("c").get());
    cache.clear();
    expect(null, cache.get("a"));
    expect(false, cache.invalidate());
  }

  /** Both exceed the default limits of a group. */
  private static void checkLargeEntries(Cache cache) {
    var ids = new SimpleKey(IntStream.range(1_000_000, 1_000_130).boxed().toList());
    cache.put(ids, "many");
    expect("many", cache.get(ids).get());
    String result = "x".repeat(2_000_000);
    cache.put("large", result);
    expect(true, result.equals(cache.get("large").get()));
  }

  /** What {@code allEntries = true} does. */
  private static void checkClear(LettuceConnectionFactory factory, BatchStrategy strategy, int keys) {
    var template = new StringRedisTemplate(factory);
    for (int first = 0; first < keys; first += 1_000) {
      var ids = IntStream.range(first, first + 1_000).boxed();
      template.opsForValue().multiSet(ids.collect(Collectors.toMap(id -> "users::" + id, id -> "x")));
    }
    template.opsForValue().set("pages::1", "stays");
    expect(true, template.keys("users::*").size() >= keys);
    cache(factory, strategy).clear();
    expect(0, template.keys("users::*").size());
    expect("stays", template.opsForValue().get("pages::1"));
  }

  private static void checkTemplate(StringRedisTemplate template) {
    var values = template.opsForValue();
    expect(true, values.setIfAbsent("number", "1", Duration.ofMinutes(1)));
    expect(false, values.setIfAbsent("number", "2"));
    expect(3L, values.increment("number", 2));
    expect("3", values.getAndSet("number", "4"));
    expect(true, template.expire("number", Duration.ofSeconds(30)));
    expect(true, template.getExpire("number") > 0);
    values.multiSet(Map.of("x", "1", "y", "2"));
    expect(Arrays.asList("1", "2", null), values.multiGet(List.of("x", "y", "missing")));
    expect(3L, template.delete(List.of("x", "y", "number", "missing")));
  }

  private static void expect(Object expected, Object found) {
    if (!Objects.equals(expected, found)) {
      throw new AssertionError("expected " + expected + ", found " + found);
    }
  }
}
