// What a connection knows of the clocks of the nodes behind it, on which the attempts of writes expire.
package dev.groupcache.internal;

import groupcache.v1.Cache.NodeTime;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

final class NodeClocks {
    // Clock rates may differ by 1/64.
    private static final int DRIFT_SHARE = 64;
    // A connection leads to one process, unless a proxy balances its calls. Every write names all that are remembered.
    private static final int MAX_PROCESSES = 64;

    // The last one of each process, oldest first.
    private final List<Reading> readings = new ArrayList<>();

    private record Reading(NodeTime time, long received) {}

    void record(NodeTime time) {
        readings.removeIf(reading -> reading.time.getProcess() == time.getProcess());
        if (readings.size() == MAX_PROCESSES) {
            readings.remove(0);
        }
        readings.add(new Reading(time, System.nanoTime()));
    }

    /** Returns, for each process, a time that its clock has certainly reached when this client's shows {@code at}. */
    List<NodeTime> reachedBy(long at) {
        List<NodeTime> times = new ArrayList<>();
        for (Reading reading : readings) {
            long elapsed = Math.max(at - reading.received, 0);
            long certainMillis = TimeUnit.NANOSECONDS.toMillis(elapsed - elapsed / DRIFT_SHARE);
            times.add(reading.time.toBuilder()
                    .setMilliseconds(reading.time.getMilliseconds() + certainMillis)
                    .build());
        }
        return times;
    }
}
