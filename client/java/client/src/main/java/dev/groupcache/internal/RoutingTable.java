// Maps keys to connections.
package dev.groupcache.internal;

import groupcache.v1.Cache.Owners;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Predicate;

/** A snapshot of the usable connections, with the newest membership that any of their nodes has reported. */
final class RoutingTable {
    private static final Comparator<Owners> BY_VERSION = Comparator.comparing(Owners::getEpoch, Long::compareUnsigned)
            .thenComparing(Owners::getSequence, Long::compareUnsigned);

    final List<Connection> connections;
    final Placement placement;

    private final Map<String, Connection> byName = new HashMap<>();
    private final List<Connection> inZone;

    RoutingTable(List<Connection> all, String zone) {
        // Nodes that have no membership yet are the last resort. They can tell the caller so.
        connections = avoiding(all, connection -> nameOf(connection).isEmpty());
        Owners newest =
                connections.stream().map(Connection::owners).max(BY_VERSION).orElse(Owners.getDefaultInstance());
        placement = new Placement(newest, zone);
        for (Connection connection : connections) {
            byName.put(nameOf(connection), connection);
        }
        inZone = connections.stream()
                .filter(connection -> !zone.isEmpty() && zoneOf(connection).equals(zone))
                .toList();
    }

    boolean hasMember() {
        return !connections.isEmpty() && !nameOf(connections.get(0)).isEmpty();
    }

    /** Returns the connections that share the reads of a hot key. */
    List<Connection> spreadOver(String group) {
        return !inZone.isEmpty() && placement.readsInZone(group) && !placement.isZoneSmall() ? inZone : connections;
    }

    /** Returns the connection for a call, or for its retry if {@code failed} is not null. Null if there are none. */
    Connection pick(Route route, Connection failed) {
        if (connections.isEmpty()) {
            return null;
        }
        if (route.kind() == Route.Kind.SPREAD && failed == null) {
            return random(spreadOver(route.group()));
        }
        Connection preferred = preferred(route, failed);
        if (preferred != null) {
            return preferred;
        }
        if (failed == null) {
            return random(connections);
        }
        // A call has only one retry, and the whole zone may be down.
        String failedZone = zoneOf(failed);
        List<Connection> others = avoiding(connections, connection -> connection == failed);
        return random(
                avoiding(others, other -> !failedZone.isEmpty() && zoneOf(other).equals(failedZone)));
    }

    /** Returns the key's zone replica or else its owner, if that is connected and has not failed. Otherwise null. */
    Connection preferred(Route route, Connection failed) {
        if (route.kind() == Route.Kind.ANY) {
            return null;
        }
        if (route.kind() != Route.Kind.WRITE && placement.readsInZone(route.group())) {
            Connection replica = byName.get(placement.zoneReplica(route.keyHash()));
            if (replica != null && replica != failed) {
                return replica;
            }
        }
        Connection owner = byName.get(placement.owner(route.keyHash()));
        return owner == failed ? null : owner;
    }

    private String zoneOf(Connection connection) {
        return placement.zoneOf(nameOf(connection));
    }

    private static String nameOf(Connection connection) {
        return connection.owners().getNode();
    }

    private static Connection random(List<Connection> candidates) {
        return candidates.get(ThreadLocalRandom.current().nextInt(candidates.size()));
    }

    /** Leaves out the unwanted connections, unless that leaves none. */
    private static List<Connection> avoiding(List<Connection> candidates, Predicate<Connection> isUnwanted) {
        List<Connection> rest = candidates.stream().filter(isUnwanted.negate()).toList();
        return rest.isEmpty() ? candidates : rest;
    }
}
