// Compares the CPU time of a @Cacheable hit, in the application and its servers, with that of Spring Data Redis.
package dev.groupcache.bench;

import dev.groupcache.nodes.TestCluster;
import java.io.IOException;
import java.lang.management.CompilationMXBean;
import java.lang.management.ManagementFactory;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;

public final class Compare {
    private static final int KEYS = 1_000;
    private static final int ROUNDS = 5;
    private static final int NODES = 3;
    private static final int MIN_WARM_UP_HITS = 100_000;
    // The compiler is done when it has run for less than this share of several rounds in a row.
    private static final double QUIET_SHARE = 0.02;
    private static final int QUIET_ROUNDS = 3;
    private static final Duration MAX_WARM_UP = Duration.ofMinutes(5);
    private static final String VALUE = "v".repeat(100);
    private static final String GROUPS = "- {name: spring, loader: Caller, nearCache: Leased}\n";

    private Compare() {}

    @SpringBootConfiguration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    @EnableCaching
    @Import(Users.class)
    static class Application {}

    static class Users {
        private final AtomicLong loads = new AtomicLong();

        @Cacheable("users")
        public String find(long id) {
            loads.incrementAndGet();
            return VALUE;
        }

        public long loads() {
            return loads.get();
        }
    }

    private record Subject(Users users, List<ProcessHandle> servers) {}

    /** Microseconds per hit. */
    private record Cost(double client, double servers) {
        double total() {
            return client + servers;
        }

        @Override
        public String toString() {
            return String.format("%.1f + %.1f", client, servers);
        }
    }

    /** The argument is the length of a round, in seconds. */
    public static void main(String[] arguments) throws Exception {
        Duration round = Duration.ofMillis((long) (Double.parseDouble(arguments[0]) * 1000));
        String port = freePort();
        String server = System.getenv().getOrDefault("REDIS_SERVER", "redis-server");
        Process redis = new ProcessBuilder(server, "--bind", "127.0.0.1", "--port", port, "--save", "")
                .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                .start();
        try (TestCluster cluster = TestCluster.start(NODES, GROUPS);
                ConfigurableApplicationContext theirs = start(
                        "spring.cache.type=redis",
                        "spring.data.redis.host=127.0.0.1",
                        "spring.data.redis.port=" + port)) {
            List<ProcessHandle> nodes = ProcessHandle.current()
                    .children()
                    .filter(child -> child.pid() != redis.pid())
                    .toList();
            Subject other = new Subject(theirs.getBean(Users.class), List.of(redis.toHandle()));
            System.out.println("Microseconds per hit, as application + servers\n");
            System.out.println("| Hit | Callers | This starter | Spring Data Redis | Ratio |\n|---|---|---|---|---|");
            for (String hit : List.of("Near", "Remote")) {
                try (ConfigurableApplicationContext ours = start(
                        "spring.cache.type=simple",
                        "groupcache.address=" + cluster.addresses(),
                        "groupcache.near-cache-size=" + (hit.equals("Near") ? "32MB" : "0"))) {
                    for (int callers : List.of(1, 64)) {
                        compare(hit, new Subject(ours.getBean(Users.class), nodes), other, callers, round);
                    }
                }
            }
        } finally {
            redis.destroyForcibly();
        }
    }

    private static ConfigurableApplicationContext start(String... properties) {
        return new SpringApplicationBuilder(Application.class)
                .properties("logging.level.root=warn", "spring.main.banner-mode=off")
                .properties(properties)
                .run();
    }

    private static void compare(String hit, Subject ours, Subject theirs, int callers, Duration round)
            throws Exception {
        for (Subject subject : List.of(ours, theirs)) {
            fill(subject.users());
            warmUp(subject.users(), callers, round);
        }
        List<Cost> ourCosts = new ArrayList<>();
        List<Cost> theirCosts = new ArrayList<>();
        for (int i = 0; i < ROUNDS; i++) {
            ourCosts.add(measure(ours, callers, round));
            theirCosts.add(measure(theirs, callers, round));
        }
        Cost our = median(ourCosts);
        Cost their = median(theirCosts);
        System.out.printf("| %s | %d | %s | %s | %.2f |%n", hit, callers, our, their, our.total() / their.total());
    }

    /**
     * The compiler's CPU time would count as the application's, and so would the slower code before it is done. A fixed
     * time would favor the system with the faster server, which gets more calls in it.
     */
    private static void warmUp(Users users, int callers, Duration round) throws Exception {
        CompilationMXBean compiler = ManagementFactory.getCompilationMXBean();
        long deadline = System.nanoTime() + MAX_WARM_UP.toNanos();
        long hits = 0;
        int quietRounds = 0;
        while (hits < MIN_WARM_UP_HITS || quietRounds < QUIET_ROUNDS) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("the JVM has not warmed up after " + hits + " hits; use an idle host");
            }
            long before = compiler.getTotalCompilationTime();
            hits += read(users, callers, round);
            boolean isQuiet = compiler.getTotalCompilationTime() - before < QUIET_SHARE * round.toMillis();
            quietRounds = isQuiet ? quietRounds + 1 : 0;
        }
    }

    private static void fill(Users users) {
        long deadline = System.nanoTime() + Duration.ofMinutes(1).toNanos();
        while (System.nanoTime() < deadline) {
            long before = users.loads();
            for (int key = 0; key < KEYS; key++) {
                users.find(key);
            }
            if (users.loads() == before) {
                return;
            }
        }
        throw new IllegalStateException("the cache does not keep its values");
    }

    private static Cost measure(Subject subject, int callers, Duration round) throws Exception {
        List<ProcessHandle> self = List.of(ProcessHandle.current());
        long loads = subject.users().loads();
        double client = cpuMicros(self);
        double servers = cpuMicros(subject.servers());
        long hits = read(subject.users(), callers, round);
        if (subject.users().loads() != loads) {
            throw new IllegalStateException("a call has missed the cache");
        }
        return new Cost((cpuMicros(self) - client) / hits, (cpuMicros(subject.servers()) - servers) / hits);
    }

    private static long read(Users users, int callers, Duration duration) throws Exception {
        long deadline = System.nanoTime() + duration.toNanos();
        List<Callable<Long>> tasks = new ArrayList<>();
        for (int i = 0; i < callers; i++) {
            int caller = i;
            tasks.add(() -> readUntil(users, caller, callers, deadline));
        }
        ExecutorService threads = Executors.newFixedThreadPool(callers);
        try {
            long hits = 0;
            for (Future<Long> task : threads.invokeAll(tasks)) {
                hits += task.get();
            }
            return hits;
        } finally {
            threads.shutdown();
        }
    }

    /** Each caller has its own keys, so that no two calls share a request. */
    private static long readUntil(Users users, int caller, int callers, long deadline) {
        long hits = 0;
        while (System.nanoTime() < deadline) {
            for (int key = caller; key < KEYS; key += callers) {
                if (!VALUE.equals(users.find(key))) {
                    throw new IllegalStateException("a hit has returned a wrong value");
                }
                hits++;
            }
        }
        return hits;
    }

    private static double cpuMicros(List<ProcessHandle> processes) {
        long nanos = 0;
        for (ProcessHandle process : processes) {
            nanos += process.info().totalCpuDuration().orElseThrow().toNanos();
        }
        return nanos / 1000.0;
    }

    private static Cost median(List<Cost> costs) {
        costs.sort(Comparator.comparingDouble(Cost::total));
        return costs.get(costs.size() / 2);
    }

    private static String freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return Integer.toString(socket.getLocalPort());
        }
    }
}
