// Checks that the nodes serve this application's groups.
package dev.groupcache.spring;

import dev.groupcache.Codec;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.GroupcacheException;
import java.time.Duration;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

final class HealthCheck {
    /** Shorter than the second that Kubernetes gives a probe by default. */
    private static final Duration TIMEOUT = Duration.ofMillis(500);

    private HealthCheck() {}

    /** Its status is never DOWN, which would fail the probes of an application that still serves. */
    record Result(Map<String, String> errors) {
        String status() {
            return errors.isEmpty() ? "UP" : "DEGRADED";
        }
    }

    static Result run(GroupcacheClient client, Set<String> groups) {
        Map<String, String> errors = new TreeMap<>();
        for (String group : groups) {
            try {
                client.group(group, Codec.bytes()).withTimeout(TIMEOUT).getIfCached("health");
            } catch (GroupcacheException e) {
                errors.put(group, e.getMessage());
            }
        }
        return new Result(errors);
    }
}
