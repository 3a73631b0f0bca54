// Runs node processes for tests. Like pods, they have the same ports on different addresses.
package dev.groupcache.nodes;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.InetAddress;
import java.net.Proxy;
import java.net.ServerSocket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** A cluster of the binary that the variable GROUPCACHE_NODE names. It needs Linux, and no library. */
public final class TestCluster implements AutoCloseable {
    private static final Duration LIMIT = Duration.ofSeconds(120);
    private static final int POLL_MILLIS = 20;
    private static final int DATA = 0;
    private static final int CLUSTER = 1;
    private static final int ADMIN = 2;

    private final Path directory = Files.createTempDirectory("groupcache-nodes");
    private final String subnet = "127." + randomOctet() + "." + randomOctet() + ".";
    private final List<Integer> ports = new ArrayList<>();
    private final String binary;
    private final List<String> flags;
    private final Process[] processes;
    private final Thread cleaner = new Thread(this::killAll);

    private TestCluster(String binary, int size, String configuration, List<String> flags) throws IOException {
        this.binary = binary;
        this.flags = flags;
        this.processes = new Process[size];
        Files.writeString(directory.resolve("cache.yaml"), configuration);
        InetAddress first = InetAddress.getByName(ip(0));
        try (ServerSocket data = new ServerSocket(0, 1, first);
                ServerSocket cluster = new ServerSocket(0, 1, first);
                ServerSocket admin = new ServerSocket(0, 1, first)) {
            ports.addAll(List.of(data.getLocalPort(), cluster.getLocalPort(), admin.getLocalPort()));
        }
        Runtime.getRuntime().addShutdownHook(cleaner);
    }

    /**
     * Starts nodes, and waits until all are ready.
     *
     * @param groups the YAML list of groups, which further top-level fields may follow
     */
    public static TestCluster start(int size, String groups, String... flags) {
        String binary = System.getenv("GROUPCACHE_NODE");
        if (binary == null || binary.isEmpty()) {
            throw new IllegalStateException(
                    "set GROUPCACHE_NODE to the path of a groupcache-node, or run `cargo xtask test clients`");
        }
        TestCluster cluster;
        try {
            cluster = new TestCluster(
                    binary, size, "resources: {limits: {memory: 1Gi}}\ngroups:\n" + groups, List.of(flags));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        try {
            IntStream.range(0, size).forEach(cluster::launch);
            IntStream.range(0, size).forEach(cluster::awaitReady);
            return cluster;
        } catch (RuntimeException e) {
            cluster.close();
            throw e;
        }
    }

    /** The data ports of all nodes, separated by commas. */
    public String addresses() {
        return IntStream.range(0, processes.length).mapToObj(this::address).collect(Collectors.joining(","));
    }

    /** The data port of one node. */
    public String address(int node) {
        return address(node, DATA);
    }

    /** Returns the sum of a node's samples whose line starts with this. */
    public double metric(int node, String prefix) {
        try {
            return fetch(node, "/metrics")
                    .lines()
                    .filter(line -> line.startsWith(prefix))
                    .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' ') + 1)))
                    .sum();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Kills a node. */
    public void kill(int node) {
        processes[node].destroyForcibly();
        awaitExit(processes[node]);
    }

    /** Shuts a node down gracefully. */
    public void stop(int node) {
        processes[node].destroy();
        awaitExit(processes[node]);
    }

    /** Stops a node if it runs, starts it, and waits until it is ready. */
    public void restart(int node) {
        stop(node);
        launch(node);
        awaitReady(node);
    }

    /** Starts all nodes that do not run. They need each other to become ready. */
    public void restartStopped() {
        IntStream.range(0, processes.length)
                .filter(node -> !processes[node].isAlive())
                .forEach(this::launch);
        IntStream.range(0, processes.length).forEach(this::awaitReady);
    }

    /** Pauses a node, whose sockets stay open. */
    public void freeze(int node) {
        signal(node, "STOP");
        // Its threads stop one by one, after the signal was sent.
        await("node " + node + " to stop", () -> isFrozen(processes[node]));
    }

    /** Ends a pause. */
    public void thaw(int node) {
        signal(node, "CONT");
    }

    @Override
    public void close() {
        killAll();
        Runtime.getRuntime().removeShutdownHook(cleaner);
        try (Stream<Path> files = Files.walk(directory)) {
            for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
                Files.delete(file);
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private void launch(int node) {
        String members = IntStream.range(0, processes.length)
                .mapToObj(member -> "cache-" + member + "=" + address(member, CLUSTER))
                .collect(Collectors.joining(","));
        List<String> command = new ArrayList<>(List.of(
                binary,
                "--name=cache-" + node,
                "--members=" + members,
                "--config=" + directory.resolve("cache.yaml"),
                "--data-address=" + address(node, DATA),
                "--cluster-address=" + address(node, CLUSTER),
                "--admin-address=" + address(node, ADMIN),
                "--drain-delay=500ms",
                "--log=warn"));
        command.addAll(flags);
        try {
            processes[node] = new ProcessBuilder(command)
                    .redirectErrorStream(true)
                    .redirectOutput(log(node).toFile())
                    .start();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private void awaitReady(int node) {
        await("node " + node + " to be ready", () -> isReady(node));
    }

    private boolean isReady(int node) {
        try {
            if (!processes[node].isAlive()) {
                throw new IllegalStateException("node " + node + " has exited: " + Files.readString(log(node)));
            }
            fetch(node, "/readyz");
            return true;
        } catch (IOException notYet) {
            return false;
        }
    }

    private String fetch(int node, String path) throws IOException {
        URI uri = URI.create("http://" + address(node, ADMIN) + path);
        HttpURLConnection connection = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        connection.setReadTimeout((int) LIMIT.toMillis());
        try {
            return new String(connection.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        } finally {
            connection.disconnect();
        }
    }

    private void signal(int node, String name) {
        try {
            awaitExit(new ProcessBuilder("sh", "-c", "kill -" + name + " " + processes[node].pid()).start());
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private void killAll() {
        for (int node = 0; node < processes.length; node++) {
            if (processes[node] != null) {
                kill(node);
            }
        }
    }

    private Path log(int node) {
        return directory.resolve("cache-" + node + ".log");
    }

    private String address(int node, int port) {
        return ip(node) + ":" + ports.get(port);
    }

    private String ip(int node) {
        return subnet + (node + 1);
    }

    private static boolean isFrozen(Process process) {
        try (Stream<Path> threads = Files.list(Path.of("/proc/" + process.pid() + "/task"))) {
            for (Path thread : threads.toList()) {
                if (!Files.readString(thread.resolve("stat")).contains(") T ")) {
                    return false;
                }
            }
            return true;
        } catch (IOException threadHasEnded) {
            return false;
        }
    }

    private static void awaitExit(Process process) {
        process.onExit().orTimeout(LIMIT.toSeconds(), TimeUnit.SECONDS).join();
    }

    private static void await(String what, BooleanSupplier condition) {
        long started = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() - started > LIMIT.toNanos()) {
                throw new IllegalStateException("timed out waiting for " + what);
            }
            try {
                Thread.sleep(POLL_MILLIS);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw new IllegalStateException("interrupted while waiting for " + what, e);
            }
        }
    }

    private static int randomOctet() {
        return ThreadLocalRandom.current().nextInt(1, 250);
    }
}
