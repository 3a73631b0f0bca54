// The connections to all addresses, and the calls that wait for one.
package dev.groupcache.internal;

import io.grpc.Status.Code;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

final class Pool {
    // Calls wait this long for a reconnect. In a longer outage they fail at once, so that they do not pile up.
    private static final long RECONNECT_GRACE = Loop.millis(2000);
    // The same for calls that can do without a node.
    private static final long FALLBACK_GRACE = Loop.millis(500);
    // How often the waiting calls check whether to give up.
    private static final long WAIT_INTERVAL = Loop.millis(20);

    final Shared shared;
    final OutageDetector outage;
    // As they were configured, for messages.
    final String addresses;

    private final List<Target> targets;
    private final String zone;
    private final Resolver resolver;
    private final List<Service> services = new ArrayList<>();
    // Also those that are connecting or retired.
    private final Set<Connection> open = new HashSet<>();
    private List<Runnable> waiting = new ArrayList<>();
    private boolean isWakeDue;
    private volatile RoutingTable table;
    // Without connections: since when, and why an attempt to connect has failed, if one has.
    private long emptySince = System.nanoTime();
    private Failure failure;
    // Like emptySince, but a new client counts from its first failure.
    private long failingSince;
    private boolean isStarting = true;
    private boolean wasUnresponsive;
    private boolean hasWarnedOfOutage;
    private boolean hasWarnedOfZone;
    private boolean isClosed;

    Pool(Shared shared, List<Target> targets, String zone, Resolver resolver) {
        this.shared = shared;
        this.targets = targets;
        this.addresses = targets.stream().map(Target::toString).collect(Collectors.joining(","));
        this.zone = zone;
        this.resolver = resolver;
        this.table = new RoutingTable(List.of(), zone);
        this.outage = new OutageDetector(shared, () -> table.connections);
    }

    void start() {
        for (Target target : targets) {
            services.add(new Service(shared.loop, target, resolver, this::newEndpoint, this::publish));
        }
        services.forEach(Service::start);
    }

    /** Any thread may call this, and count the connections. */
    RoutingTable table() {
        return table;
    }

    /** Why no node is usable. */
    Failure unavailable() {
        return failure == null
                ? Failure.unsent("no node at " + addresses + " is ready yet")
                : failure.at(Failure.Stage.UNSENT);
    }

    /** Whether a call should still wait for a connection. */
    boolean isWorthWaiting(boolean hasFallback) {
        // A busy node is slow to accept a connection, and so is a JVM that has just started.
        boolean isReconnecting = failure == null && !wasUnresponsive;
        if (hasFallback) {
            return Loop.since(emptySince) < (isReconnecting ? RECONNECT_GRACE : FALLBACK_GRACE);
        }
        return failure == null || Loop.since(failingSince) < RECONNECT_GRACE;
    }

    /** A write has no fallback, so it fails at once only if the outage has lasted longer than its timeout. */
    boolean isWorthWaitingToWrite(long timeout) {
        return isWorthWaiting(false) || (failure.isUnavailable() && Loop.since(failingSince) < timeout);
    }

    /** Runs a task after the next change of the table, or after a short time. */
    void await(Runnable task) {
        waiting.add(task);
        if (!isWakeDue) {
            isWakeDue = true;
            shared.loop.after(WAIT_INTERVAL, () -> {
                isWakeDue = false;
                wakeWaiting();
            });
        }
    }

    CompletableFuture<Void> close() {
        isClosed = true;
        services.forEach(Service::stop);
        resolver.close();
        List<CompletableFuture<Void>> closing = new ArrayList<>();
        for (Connection connection : List.copyOf(open)) {
            connection.close();
            closing.add(connection.closed);
        }
        return CompletableFuture.allOf(closing.toArray(new CompletableFuture<?>[0]));
    }

    private Endpoint newEndpoint(Address address) {
        return new Endpoint(shared, address, this::onEndpointChanged, this::track);
    }

    private void track(Connection connection) {
        open.add(connection);
        connection.closed.thenRun(() -> open.remove(connection));
    }

    /** A failure or a new member may mean that the addresses have changed. */
    private void onEndpointChanged() {
        publish();
        services.forEach(Service::resolveSoon);
    }

    private void publish() {
        List<Connection> connections = new ArrayList<>();
        failure = null;
        for (Service service : services) {
            recordFailure(service.failure());
            for (Endpoint endpoint : service.endpoints()) {
                recordFailure(endpoint.failure());
                if (endpoint.connection() != null) {
                    connections.add(endpoint.connection());
                }
            }
        }
        if (isStarting && (failure != null || !connections.isEmpty())) {
            // The first attempt loads many classes. On a busy host, it can take so long that the node ends it.
            isStarting = false;
            failingSince = System.nanoTime();
        }
        if (connections.isEmpty() && !table.connections.isEmpty()) {
            emptySince = System.nanoTime();
            failingSince = emptySince;
            wasUnresponsive = table.connections.get(0).isUnresponsive();
        }
        table = new RoutingTable(connections, zone);
        if (!isClosed) {
            logChanges();
            shared.loop.post(this::wakeWaiting);
        }
    }

    private void recordFailure(Failure another) {
        // A node's refusal explains more than another address that is down.
        if (another != null && (failure == null || another.code() != Code.UNAVAILABLE)) {
            failure = another;
        }
    }

    private void wakeWaiting() {
        List<Runnable> woken = waiting;
        waiting = new ArrayList<>();
        woken.forEach(Runnable::run);
    }

    private void logChanges() {
        boolean isDown = table.connections.isEmpty();
        if (isDown && !hasWarnedOfOutage && !isWorthWaiting(false)) {
            hasWarnedOfOutage = true;
            Loop.LOG.log(Level.WARNING, "cannot connect to the cache: " + failure.message());
        } else if (!isDown && hasWarnedOfOutage) {
            hasWarnedOfOutage = false;
            Loop.LOG.log(Level.INFO, "connected to the cache");
        }
        Set<String> zones = table.placement.zones();
        if (!hasWarnedOfZone && !zone.isEmpty() && !zones.isEmpty() && !zones.contains(zone)) {
            hasWarnedOfZone = true;
            Loop.LOG.log(Level.WARNING, "no cache node is in this client's zone " + zone + "; they are in " + zones);
        }
    }
}
