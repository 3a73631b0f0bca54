// Follows the addresses of one target.
package dev.groupcache.internal;

import java.net.InetAddress;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.function.Function;

/** It has an endpoint for each address. While the name does not resolve, it keeps the last addresses. */
final class Service {
    private static final long INTERVAL = Loop.millis(5000);
    // Names are also resolved after a failure, but not more often than this.
    private static final long MIN_INTERVAL = Loop.millis(250);

    private final Loop loop;
    private final Target target;
    private final Resolver resolver;
    private final Function<Address, Endpoint> newEndpoint;
    private final Runnable onChange;
    private final Map<InetAddress, Endpoint> endpoints = new LinkedHashMap<>();
    private Failure failure;
    private long resolvedAt;
    // Null unless the next resolution is scheduled.
    private Future<?> timer;
    private boolean isStopped;

    Service(Loop loop, Target target, Resolver resolver, Function<Address, Endpoint> newEndpoint, Runnable onChange) {
        this.loop = loop;
        this.target = target;
        this.resolver = resolver;
        this.newEndpoint = newEndpoint;
        this.onChange = onChange;
    }

    void start() {
        InetAddress ip = target.ip();
        if (ip == null) {
            resolve();
        } else {
            follow(List.of(ip));
        }
    }

    Collection<Endpoint> endpoints() {
        return endpoints.values();
    }

    /** Why the name does not resolve, or null. */
    Failure failure() {
        return failure;
    }

    void resolveSoon() {
        if (timer != null) {
            schedule(MIN_INTERVAL - Loop.since(resolvedAt));
        }
    }

    void stop() {
        isStopped = true;
        Loop.cancel(timer);
        timer = null;
        follow(List.of());
    }

    private void resolve() {
        timer = null;
        resolver.resolve(target.host()).whenComplete((ips, error) -> loop.post(() -> onResolved(ips, error)));
    }

    private void onResolved(List<InetAddress> ips, Throwable error) {
        if (isStopped) {
            return;
        }
        resolvedAt = System.nanoTime();
        failure = error == null ? null : Failure.unreachable(target.host(), error.toString());
        if (error == null) {
            follow(ips);
        }
        onChange.run();
        schedule(endpoints.isEmpty() ? Endpoint.MAX_BACKOFF : INTERVAL);
    }

    private void schedule(long delay) {
        Loop.cancel(timer);
        timer = loop.after(delay, this::resolve);
    }

    private void follow(List<InetAddress> ips) {
        for (InetAddress ip : ips) {
            endpoints.computeIfAbsent(ip, added -> newEndpoint.apply(new Address(target, added)));
        }
        for (InetAddress ip : List.copyOf(endpoints.keySet())) {
            if (!ips.contains(ip)) {
                endpoints.remove(ip).stop();
            }
        }
    }
}
