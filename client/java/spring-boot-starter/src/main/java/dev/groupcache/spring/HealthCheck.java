// Checks that the nodes serve this application's groups.
package dev.groupcache.spring;

import dev.groupcache.Codec;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.GroupcacheException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

final class HealthCheck {
    private static final Log LOG = LogFactory.getLog(HealthCheck.class);

    /** Shorter than the second that Kubernetes gives a probe by default. */
    private static final Duration PROBE_TIMEOUT = Duration.ofMillis(500);

    /** A new JVM with little CPU needs seconds to connect. If connecting fails, the client gives up earlier. */
    private static final Duration START_TIMEOUT = Duration.ofSeconds(10);

    private HealthCheck() {}

    /** Its status is never DOWN, which would fail the probes of an application that still serves. */
    record Result(Map<String, String> errors) {
        String status() {
            return errors.isEmpty() ? "UP" : "DEGRADED";
        }
    }

    static Result run(GroupcacheClient client, Set<String> groups) {
        return run(client, groups, PROBE_TIMEOUT);
    }

    /** Waits for the first connection, for which calls would not wait long enough. It only warns if there is none. */
    static void runAtStart(GroupcacheClient client, Set<String> groups) {
        Result result = run(client, groups, START_TIMEOUT);
        for (Map.Entry<String, String> error : result.errors().entrySet()) {
            LOG.warn("Group '" + error.getKey() + "': methods run uncached until it is served: " + error.getValue());
        }
    }

    private static Result run(GroupcacheClient client, Set<String> groups, Duration timeout) {
        Map<String, CompletableFuture<?>> reads = new HashMap<>();
        for (String group : groups) {
            reads.put(
                    group,
                    client.group(group, Codec.bytes()).withTimeout(timeout).peekAsync("health"));
        }
        Map<String, String> errors = new TreeMap<>();
        for (String group : groups) {
            try {
                Execution.result(reads.get(group));
            } catch (GroupcacheException e) {
                errors.put(group, e.getMessage());
            }
        }
        return new Result(errors);
    }
}
