// Starts a read in the way that its mode and its number of keys need.
package dev.groupcache.internal;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;

final class Reads {
    private static final List<Integer> FIRST = List.of(0);

    private final Pool pool;
    private final DirectLoads directLoads;
    private final SharedReads sharedReads;

    Reads(Pool pool) {
        this.pool = pool;
        this.directLoads = new DirectLoads(pool.shared.loop);
        this.sharedReads = new SharedReads(pool.shared.loop, this::fetchOne);
    }

    void start(Read read) {
        if (read.query.mode() == Query.Mode.DIRECT) {
            directLoads.load(read, IntStream.range(0, read.keys.size()).boxed().toList());
        } else if (read.query.mode().waitsForNoLoad()) {
            CachedOnlyGet.start(pool, read, routeOf(read, 0));
            fetchOne(read);
        } else if (read.keys.size() == 1) {
            sharedReads.start(read);
        } else {
            fetchMany(read);
        }
    }

    private void fetchOne(Read read) {
        Route route = routeOf(read, 0);
        // A near cache absorbs hot keys itself, and only their replicas always lend them.
        if (read.query.near() == null) {
            int nodes = pool.table().spreadOver(route.group()).size();
            if (pool.shared.hotKeys.recordRead(route.keyHash(), nodes)) {
                route = new Route(Route.Kind.SPREAD, route.keyHash(), route.group());
            }
        }
        Fetch.start(pool, directLoads, read, FIRST, route);
    }

    private void fetchMany(Read read) {
        Map<Connection, List<Integer>> byNode = new HashMap<>();
        for (int index = 0; index < read.keys.size(); index++) {
            Connection node = pool.table().preferred(routeOf(read, index), null);
            byNode.computeIfAbsent(node, unused -> new ArrayList<>()).add(index);
        }
        for (List<Integer> indexes : byNode.values()) {
            for (List<Integer> chunk : Chunks.of(indexes, read.keys::get)) {
                Fetch.start(pool, directLoads, read, chunk, routeOf(read, chunk.get(0)));
            }
        }
    }

    private static Route routeOf(Read read, int index) {
        return new Route(Route.Kind.READ, Xxh64.hash(read.keys.get(index)), read.query.group());
    }
}
