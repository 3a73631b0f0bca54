// Turns lines on the standard input into calls, for the scenarios that all client libraries share.
package dev.groupcache.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.groupcache.Codec;
import dev.groupcache.FakeCluster;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.GroupcacheException;
import dev.groupcache.Loaded;
import dev.groupcache.Results;
import dev.groupcache.WriteOptions;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;

/** e2e/drivers/README.md describes the lines. */
public final class Driver {
    private static final Duration CALL_TIMEOUT = Duration.ofSeconds(20);
    // On a busy host, a JVM takes many seconds for its first connection.
    private static final Duration START_TIMEOUT = Duration.ofMinutes(2);
    private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(5);

    private final Group<String> group;
    private final Group<String> numbers;
    private final AtomicLong lastLoad = new AtomicLong();
    private final Map<String, CompletableFuture<?>> commands = new ConcurrentHashMap<>();
    private final Map<String, CompletableFuture<List<String>>> getters = new ConcurrentHashMap<>();

    /** The codec of another build, which rejects other values. */
    private static final class NumberCodec implements Codec<String> {
        @Override
        public byte[] encode(String value) {
            return value.getBytes(UTF_8);
        }

        @Override
        public String decode(byte[] data) {
            return Long.toString(Long.parseLong(new String(data, UTF_8)));
        }
    }

    private Driver(GroupcacheClient client, String name, long nearBytes) {
        group = client.group(name, Codec.string()).withNearCache(nearBytes);
        numbers = client.group(name, new NumberCodec()).withNearCache(nearBytes);
    }

    /** Takes ADDRESSES GROUP NEAR_BYTES. */
    public static void main(String[] arguments) throws IOException, InterruptedException {
        loadClasses();
        String writeMillis = System.getenv("WRITE_TIMEOUT_MS");
        try (GroupcacheClient client = GroupcacheClient.builder(arguments[0])
                .readTimeout(CALL_TIMEOUT)
                .writeTimeout(writeMillis == null ? CALL_TIMEOUT : Duration.ofMillis(Long.parseLong(writeMillis)))
                .build()) {
            Driver driver = new Driver(client, arguments[1], Long.parseLong(arguments[2]));
            client.awaitReady(START_TIMEOUT);
            int nodes = arguments[0].split(",").length;
            long deadline = System.nanoTime() + CONNECT_TIMEOUT.toNanos();
            while (client.stats().connections() < nodes && System.nanoTime() - deadline < 0) {
                Thread.sleep(10);
            }
            System.out.println("ready");
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                List<String> words = List.of(line.split(" "));
                driver.dispatch(words.get(0), words.get(1), words.subList(2, words.size()));
            }
        }
    }

    /** Otherwise the first calls would be much slower than the scenarios allow for. */
    private static void loadClasses() {
        try (GroupcacheClient client = new FakeCluster().newClient()) {
            Group<String> group =
                    client.group("any", Codec.string()).withNearCache(1).withTimeout(START_TIMEOUT);
            group.getOrLoad("key", Loaded::of);
            group.remove("key");
        }
    }

    private void dispatch(String id, String verb, List<String> arguments) {
        if (verb.equals("cancel")) {
            commands.getOrDefault(id, new CompletableFuture<>()).cancel(false);
        } else if (verb.equals("loaded")) {
            getters.remove(id).complete(arguments);
        } else {
            CompletableFuture<?> call = call(verb, arguments);
            commands.put(id, call);
            call.whenComplete((result, error) -> {
                commands.remove(id);
                String answer = error == null ? "ok" + wordsOf(result, arguments) : "error " + error;
                System.out.println(id + " " + answer.replace('\n', ' '));
            });
        }
    }

    private CompletableFuture<?> call(String verb, List<String> arguments) {
        String key = arguments.isEmpty() ? "" : arguments.get(0);
        return switch (verb) {
            case "get" -> getOrLoad(group, key, 0);
            case "get-within" -> getOrLoad(group.withTimeout(millis(arguments.get(1))), key, 0);
            case "get-or-fallback" -> getOrLoad(group.withFallback(), key, 0);
            case "get-number" -> getOrLoad(numbers, key, 0);
            case "get-many" -> group.getOrLoadManyAsync(arguments, this::loadMany);
            case "read" -> group.getAsync(key);
            case "set" -> group.setAsync(key, arguments.get(1), WriteOptions.DEFAULT.withTags("tag-" + key));
            case "put" -> group.setAsync(key, arguments.get(1), optionsWithTtl(millis(arguments.get(2))));
            case "add" -> group.addAsync(key, Long.parseLong(arguments.get(1)), WriteOptions.DEFAULT);
            case "remove" -> group.removeAsync(key);
            case "remove-canceled" -> CompletableFuture.runAsync(() -> removeInterrupted(key));
            case "remove-tag" -> group.removeTagsAsync(arguments);
            case "remove-prefix" -> group.removePrefixesAsync(arguments);
            case "flush" -> group.flushAsync();
            case "hits" -> CompletableFuture.completedFuture(group.stats().nearHits());
            default -> CompletableFuture.failedFuture(new IllegalArgumentException("unknown command " + verb));
        };
    }

    private void removeInterrupted(String key) {
        Thread.currentThread().interrupt();
        try {
            group.remove(key);
        } catch (GroupcacheException e) {
            System.err.println(e);
        } finally {
            Thread.interrupted();
        }
    }

    private CompletableFuture<Optional<String>> getOrLoad(Group<String> handle, String key, int depth) {
        return handle.withDepth(depth).getOrLoadAsync(key, unused -> loadOne(key, depth));
    }

    private CompletableFuture<Loaded<String>> loadOne(String key, int depth) {
        return askSource(List.of(key))
                .thenCompose(words -> follow(words.get(0), depth))
                .thenApply(word -> parse(key, word));
    }

    private CompletableFuture<String> follow(String word, int depth) {
        if (word.startsWith("@")) {
            return getOrLoad(group, word.substring(1), depth + 1).thenApply(Driver::wordOf);
        }
        return CompletableFuture.completedFuture(word);
    }

    private CompletableFuture<Map<String, Loaded<String>>> loadMany(List<String> keys) {
        return askSource(keys).thenApply(words -> {
            Map<String, Loaded<String>> results = new HashMap<>();
            for (int i = 0; i < keys.size(); i++) {
                results.put(keys.get(i), parse(keys.get(i), words.get(i)));
            }
            return results;
        });
    }

    private CompletableFuture<List<String>> askSource(List<String> keys) {
        String id = Long.toString(lastLoad.incrementAndGet());
        CompletableFuture<List<String>> answer = new CompletableFuture<>();
        getters.put(id, answer);
        System.out.println("load " + id + " " + String.join(" ", keys));
        return answer;
    }

    private static Loaded<String> parse(String key, String word) {
        return switch (word) {
            case "failed" -> Loaded.failed(new IOException("the source failed"));
            case "missing" -> Loaded.<String>notFound().withTags("tag-" + key);
            default -> Loaded.of(word.substring(1)).withTags("tag-" + key);
        };
    }

    private static String wordsOf(Object result, List<String> keys) {
        if (result instanceof Results<?> many) {
            StringBuilder words = new StringBuilder();
            for (String key : keys) {
                Optional<?> value = Optional.ofNullable(many.partialValues().get(key));
                words.append(' ').append(many.failures().containsKey(key) ? "failed" : wordOf(value));
            }
            return words.toString();
        }
        if (result instanceof Optional<?> value) {
            return " " + wordOf(value);
        }
        return result == null ? "" : " " + result;
    }

    private static String wordOf(Optional<?> value) {
        return value.map(found -> "=" + found).orElse("missing");
    }

    private static WriteOptions optionsWithTtl(Duration ttl) {
        return ttl.isZero() ? WriteOptions.DEFAULT : WriteOptions.DEFAULT.withTtl(ttl);
    }

    private static Duration millis(String count) {
        return Duration.ofMillis(Long.parseLong(count));
    }
}
