// Detects hot keys. Their reads are spread over several nodes, which keep hot copies, to take load off the owner.
package dev.groupcache.internal;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;

/** It counts a sample of the calls by the hash of their key. A key stays hot until the end of the next window. */
final class HotKeys {
    private static final int SAMPLING_PERIOD = 4;
    private static final int SAMPLES_PER_WINDOW = 512;
    // A key is hot if it alone has more than a node's even share of a window, within these bounds. The lower one rules
    // out chance: spreading a key makes its writes go to all nodes.
    private static final int MIN_HOT_SAMPLES = 20;
    private static final int MAX_HOT_SAMPLES = SAMPLES_PER_WINDOW / 4;

    private final Map<Long, Integer> counts = new HashMap<>();
    private Set<Long> hot = new HashSet<>();
    private Set<Long> hotBefore = Set.of();
    private int samples;

    /** Returns whether the read should be spread over this many nodes. */
    boolean recordRead(long hash, int nodes) {
        sample(hash, 1, nodes);
        return hot.contains(hash) || hotBefore.contains(hash);
    }

    /** Cancels one read for each node, because they all would fetch the key from its owner again. */
    void recordWrite(long hash, int nodes) {
        sample(hash, -nodes, nodes);
    }

    private void sample(long hash, int weight, int nodes) {
        if (nodes < 2 || ThreadLocalRandom.current().nextInt(SAMPLING_PERIOD) != 0) {
            return;
        }
        int threshold = Math.min(Math.max(SAMPLES_PER_WINDOW / nodes, MIN_HOT_SAMPLES), MAX_HOT_SAMPLES);
        if (counts.merge(hash, weight, Integer::sum) > threshold) {
            hot.add(hash);
        }
        samples++;
        if (samples == SAMPLES_PER_WINDOW) {
            hotBefore = hot;
            hot = new HashSet<>();
            samples = 0;
            counts.clear();
        }
    }
}
