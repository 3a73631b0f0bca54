// The driver of Spring. driver.go has the protocol.
package dev.groupcache.bench;

import dev.groupcache.Codec;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.Loaded;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.Serializable;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.LongConsumer;
import java.util.stream.Collectors;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.serializer.RedisSerializer;

@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
@EnableCaching
@Import(Driver.Users.class)
public final class Driver {
    private static final int BATCH_KEYS = 100;
    private static final AtomicInteger LOADS = new AtomicInteger();
    private static volatile int records;
    private static volatile int noteBytes;

    private Driver() {}

    record User(long id, String name, String email, ArrayList<String> roles, String city, String note)
            implements Serializable {}

    static class Users {
        @Cacheable("users")
        public List<User> find(long id) {
            return load(id);
        }

        @CacheEvict("users")
        public void remove(long id) {}
    }

    /** The annotations have no batches, so these use the clients below them, with the same serialization. */
    private interface Batch extends Function<List<Long>, List<?>> {}

    private static List<User> load(long id) {
        LOADS.incrementAndGet();
        List<User> users = new ArrayList<>();
        for (int i = 0; i < records; i++) {
            ArrayList<String> roles = new ArrayList<>(List.of("reader", "writer"));
            users.add(new User(id, "user " + id, "user" + id + "@example.com", roles, "Lisbon", "n".repeat(noteBytes)));
        }
        return users;
    }

    private static void verify(long id, Object found) {
        List<?> users = (List<?>) found;
        User first = (User) users.get(0);
        if (users.size() != records || first.id() != id || first.note().length() != noteBytes) {
            throw new IllegalStateException("wrong value for " + id);
        }
    }

    private static Batch nodesBatch(ApplicationContext context, String name) {
        RedisSerializer<Object> serializer = RedisSerializer.java();
        Group<Object> group = context.getBean(GroupcacheClient.class).group(name, new Codec<>() {
            @Override
            public byte[] encode(Object value) {
                return serializer.serialize(value);
            }

            @Override
            public Object decode(byte[] data) {
                return serializer.deserialize(data);
            }
        });
        Function<String, Loaded<Object>> getter = key -> Loaded.of(load(Long.parseLong(key)));
        return ids -> {
            List<String> keys = ids.stream().map(String::valueOf).toList();
            Map<String, Object> values = group.getOrLoadMany(
                            keys, missing -> missing.stream().collect(Collectors.toMap(key -> key, getter)))
                    .values();
            return keys.stream().map(values::get).toList();
        };
    }

    private static Batch redisBatch(ApplicationContext context, Users users) {
        RedisTemplate<String, Object> redis = new RedisTemplate<>();
        redis.setConnectionFactory(context.getBean(RedisConnectionFactory.class));
        redis.setKeySerializer(RedisSerializer.string());
        redis.afterPropertiesSet();
        return ids -> {
            List<String> keys = ids.stream().map(id -> "users::" + id).toList();
            List<Object> values = new ArrayList<>(redis.opsForValue().multiGet(keys));
            for (int i = 0; i < ids.size(); i++) {
                if (values.get(i) == null) {
                    values.set(i, users.find(ids.get(i)));
                }
            }
            return values;
        };
    }

    private static void runBatches(Batch batch, List<Long> ids) {
        for (int first = 0; first < ids.size(); first += BATCH_KEYS) {
            List<?> values = batch.apply(ids.subList(first, first + BATCH_KEYS));
            for (int i = 0; i < BATCH_KEYS; i++) {
                verify(ids.get(first + i), values.get(i));
            }
        }
    }

    private static void runCallers(ExecutorService threads, LongConsumer call, int callers, List<Long> ids)
            throws Exception {
        List<Callable<Object>> tasks = new ArrayList<>();
        for (int caller = 0; caller < callers; caller++) {
            int first = caller;
            tasks.add(Executors.callable(() -> {
                for (int i = first; i < ids.size(); i += callers) {
                    call.accept(ids.get(i));
                }
            }));
        }
        for (Future<Object> task : threads.invokeAll(tasks)) {
            task.get();
        }
    }

    private static void serve(String cache, String address, PrintStream output) throws Exception {
        boolean isRedis = cache.equals("redis");
        SpringApplicationBuilder application = new SpringApplicationBuilder(Driver.class)
                .properties("logging.level.root=warn", "spring.main.banner-mode=off");
        if (isRedis) {
            application.properties("spring.data.redis.url=redis://" + address, "spring.cache.redis.time-to-live=1h");
        } else {
            application.properties(
                    "spring.cache.type=simple", "groupcache.address=" + address, "groupcache.group=" + cache);
        }
        ApplicationContext context = application.run();
        Users users = context.getBean(Users.class);
        Batch batch = isRedis ? redisBatch(context, users) : nodesBatch(context, cache);
        ExecutorService threads = Executors.newCachedThreadPool();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            int callers = Integer.parseInt(words[1]);
            records = Integer.parseInt(words[2]);
            noteBytes = Integer.parseInt(words[3]);
            List<Long> ids = Arrays.stream(words).skip(4).map(Long::valueOf).toList();
            output.println("ready");
            input.readLine();
            switch (words[0]) {
                case "batch" -> runBatches(batch, ids);
                case "remove" -> runCallers(threads, users::remove, callers, ids);
                default -> runCallers(threads, id -> verify(id, users.find(id)), callers, ids);
            }
            output.println(LOADS.getAndSet(0));
        }
    }

    public static void main(String[] arguments) throws Exception {
        // Boot logs to the standard output.
        PrintStream output = System.out;
        System.setOut(System.err);
        // The clients' threads would keep the JVM running after a failure.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        serve(arguments[0], arguments[1], output);
    }
}
