import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.springframework.cache.Cache;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.cache.RedisCacheWriter.RedisCacheWriterConfigurer;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;

/** Spring's cache in Redis, as {@code @Cacheable} and {@code @CacheEvict} call it, and its template for strings. */
public class SpringCache {
  public static void main(String[] arguments) {
    String[] address = arguments[0].split(":");
    var factory =
        new LettuceConnectionFactory(
            new RedisStandaloneConfiguration(address[0], Integer.parseInt(address[1])));
    factory.afterPropertiesSet();
    factory.start();
    checkCache(factory);
    checkTemplate(new StringRedisTemplate(factory));
    factory.destroy();
    System.out.println("ok");
  }

  private static void checkCache(LettuceConnectionFactory factory) {
    var settings = RedisCacheConfiguration.defaultCacheConfig().entryTtl(Duration.ofMinutes(1));
    // By default, Spring does not wait for the answer to a put.
    var writer = RedisCacheWriter.create(factory, RedisCacheWriterConfigurer::immediateWrites);
    var manager = RedisCacheManager.builder(writer).cacheDefaults(settings).build();
    manager.afterPropertiesSet();
    Cache cache = manager.getCache("users");
    expect(null, cache.get("a"));
    expect("loaded", cache.get("a", () -> "loaded"));
    expect("loaded", cache.get("a").get());
    expect("loaded", cache.putIfAbsent("a", "other").get());
    cache.put("b", "2");
    expect(true, cache.evictIfPresent("b"));
    expect(false, cache.evictIfPresent("b"));
    cache.put("c", null);
    expect(null, cache.get("c").get());
    var many = IntStream.range(0, 5_000).boxed().collect(Collectors.toMap(id -> "users::" + id, id -> "x"));
    new StringRedisTemplate(factory).opsForValue().multiSet(many);
    cache.clear();
    expect(null, cache.get("a"));
    expect(false, cache.invalidate());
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
