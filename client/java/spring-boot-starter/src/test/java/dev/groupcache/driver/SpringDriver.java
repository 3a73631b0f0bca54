// Turns lines on the standard input into calls of annotated methods, for the scenarios that all clients share.
package dev.groupcache.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.groupcache.Codec;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.spring.GroupcacheAutoConfiguration;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.Serializable;
import java.time.Duration;
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import org.springframework.boot.autoconfigure.AutoConfigurationPackage;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.MapPropertySource;

/** e2e/drivers/README.md describes the lines. */
public final class SpringDriver {
    private static final String CACHE = "driver";
    private static final String USERS = "users";
    private static final String CALL_TIMEOUT_MS = "20000";
    // On a busy host, a JVM takes many seconds for its first connection.
    private static final Duration START_TIMEOUT = Duration.ofMinutes(2);
    private static final PrintStream OUTPUT = System.out;

    private final Service service;
    private final Cache cache;
    private final GroupcacheClient client;
    private final String group;
    private final Executor threads = Executors.newCachedThreadPool();
    private final AtomicLong lastLoad = new AtomicLong();
    private final Map<String, CompletableFuture<String>> getters = new ConcurrentHashMap<>();

    @EnableCaching
    @AutoConfigurationPackage
    @Import(Service.class)
    @ImportAutoConfiguration(GroupcacheAutoConfiguration.class)
    static class Application {}

    enum Team {
        BILLING,
        PLATFORM,
        SEARCH,
        SUPPORT
    }

    enum Role {
        OWNER,
        MEMBER
    }

    /** Each JVM has its own hash codes for enums, and so its own order for the set and the map. */
    record User(String name, LocalDate joined, Set<Team> teams, Map<Team, Role> roles) implements Serializable {
        static User named(String name) {
            return new User(
                    name,
                    LocalDate.of(2020, 2, 29),
                    Set.of(Team.BILLING, Team.PLATFORM, Team.SEARCH, Team.SUPPORT),
                    Map.of(Team.BILLING, Role.MEMBER, Team.PLATFORM, Role.MEMBER, Team.SEARCH, Role.OWNER));
        }
    }

    static class Service {
        @Cacheable(cacheNames = CACHE, key = "#key")
        public String get(String key, Supplier<String> source) {
            return source.get();
        }

        @CachePut(cacheNames = CACHE, key = "#key")
        public String set(String key, String value) {
            return value;
        }

        @CacheEvict(CACHE)
        public void remove(String key) {}

        @CacheEvict(cacheNames = CACHE, allEntries = true)
        public void flush() {}

        @Cacheable(cacheNames = USERS, key = "#key")
        public User getUser(String key, Supplier<String> source) {
            return User.named(source.get());
        }

        @CachePut(cacheNames = USERS, key = "#key")
        public User setUser(String key, String name) {
            return User.named(name);
        }

        @CacheEvict(USERS)
        public void removeUser(String key) {}
    }

    private SpringDriver(Service service, Cache cache, GroupcacheClient client, String group) {
        this.service = service;
        this.cache = cache;
        this.client = client;
        this.group = group;
    }

    /** Takes ADDRESSES GROUP NEAR_BYTES. */
    public static void main(String[] arguments) throws IOException {
        // The log would go to the standard output.
        System.setOut(System.err);
        Map<String, Object> properties = Map.of(
                "groupcache.address", arguments[0],
                "groupcache.group", arguments[1],
                "groupcache.near-cache-size", arguments[2],
                "groupcache.read-timeout", CALL_TIMEOUT_MS,
                "groupcache.write-timeout", System.getenv().getOrDefault("WRITE_TIMEOUT_MS", CALL_TIMEOUT_MS));
        try (AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext()) {
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("driver", properties));
            context.register(Application.class);
            context.refresh();
            GroupcacheClient client = context.getBean(GroupcacheClient.class);
            client.awaitReady(START_TIMEOUT);
            Cache cache = context.getBean(CacheManager.class).getCache(CACHE);
            new SpringDriver(context.getBean(Service.class), cache, client, arguments[1]).serve();
        }
        System.exit(0);
    }

    private void serve() throws IOException {
        OUTPUT.println("ready");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split(" "));
            if (words.get(1).equals("loaded")) {
                getters.remove(words.get(0)).complete(words.get(2));
            } else {
                threads.execute(() -> answer(words.get(0), words.get(1), words.subList(2, words.size())));
            }
        }
    }

    private void answer(String id, String verb, List<String> arguments) {
        try {
            OUTPUT.println(id + " ok" + call(verb, arguments));
        } catch (RuntimeException e) {
            OUTPUT.println(id + " error " + e.toString().replace('\n', ' '));
        }
    }

    /** Returns the words of the answer, each after a space. */
    private String call(String verb, List<String> arguments) {
        switch (verb) {
            case "get" -> {
                String value = service.get(arguments.get(0), () -> load(arguments.get(0)));
                return value == null ? " missing" : " =" + value;
            }
            case "read" -> {
                String value = cache.get(arguments.get(0), String.class);
                return value == null ? " missing" : " =" + value;
            }
            case "get-user" -> {
                User user = service.getUser(arguments.get(0), () -> load(arguments.get(0)));
                return " =" + user.name();
            }
            case "hits" -> {
                return " " + client.group(group, Codec.bytes()).stats().nearHits();
            }
            case "set" -> service.set(arguments.get(0), arguments.get(1));
            case "remove" -> service.remove(arguments.get(0));
            case "remove-canceled" -> {
                Thread.currentThread().interrupt();
                service.remove(arguments.get(0));
            }
            case "set-user" -> service.setUser(arguments.get(0), arguments.get(1));
            case "remove-user" -> service.removeUser(arguments.get(0));
            case "flush" -> service.flush();
            default -> throw new IllegalArgumentException("unknown command " + verb);
        }
        return "";
    }

    private String load(String key) {
        String id = Long.toString(lastLoad.incrementAndGet());
        CompletableFuture<String> answer = new CompletableFuture<>();
        getters.put(id, answer);
        OUTPUT.println("load " + id + " " + key);
        String result = answer.join();
        if (result.equals("failed")) {
            throw new IllegalStateException("the source failed");
        }
        return result.equals("missing") ? null : result.substring(1);
    }
}
