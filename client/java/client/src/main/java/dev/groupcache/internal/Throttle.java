// Fails reads in the client while their node refuses them: refusing a hit costs a node nearly as much as serving it.
package dev.groupcache.internal;

import io.grpc.Status.Code;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;

/** It belongs to one connection, and has an entry for each class of reads with a recent refusal. */
final class Throttle {
    static final Failure THROTTLED = new Failure(
            Code.RESOURCE_EXHAUSTED,
            Failure.BUSY,
            "the node is short of CPU and refuses reads, so this one was not sent; back off, or add capacity",
            0,
            Failure.Stage.UNSENT);

    private static final long INTERVAL = Loop.millis(100);
    // Throttling ends this long after the last refusal, however few reads have been sent since.
    private static final long EXPIRY = Loop.millis(1000);
    // The client sends this much more than the node accepts.
    private static final double OVERSHOOT = 1.1;
    // Counted as accepted in each interval, so that a single refusal changes little.
    private static final int ASSUMED_ACCEPTS = 4;
    // The limits of one interval's change. The overshoot alone would take seconds to restore the rate.
    private static final double MAX_DECREASE = 0.5;
    private static final double MAX_INCREASE = 1.5;
    private static final double MIN_SHARE = 0.02;

    private final Map<ReadClass, Rate> rates = new HashMap<>();

    /** A node sheds reads by their timeout, so a refusal says nothing about those with a very different one. */
    private record ReadClass(String group, int timeoutClass) {
        static ReadClass of(Query query) {
            return new ReadClass(query.group(), (int) (2 * Math.log((double) query.timeout()) / Math.log(2)));
        }
    }

    private static final class Rate {
        private double share = 1;
        private long lastRefusal;
        private long intervalStart = System.nanoTime();
        private int accepted;
        private int refused;

        /** It runs only on answers, so the share does not grow while a node waits for its CPU quota. */
        void adapt() {
            if (Loop.since(intervalStart) < INTERVAL) {
                return;
            }
            double acceptedShare = (OVERSHOOT * accepted + ASSUMED_ACCEPTS) / (accepted + refused + ASSUMED_ACCEPTS);
            double factor = refused == 0 ? MAX_INCREASE : Math.max(acceptedShare, MAX_DECREASE);
            share = Math.min(Math.max(share * factor, MIN_SHARE), 1);
            intervalStart = System.nanoTime();
            accepted = 0;
            refused = 0;
        }
    }

    boolean allows(Query query) {
        if (rates.isEmpty()) {
            return true;
        }
        rates.values().removeIf(rate -> Loop.since(rate.lastRefusal) >= EXPIRY);
        Rate rate = rates.get(ReadClass.of(query));
        return rate == null || ThreadLocalRandom.current().nextDouble() < rate.share;
    }

    void recordAccepted(Query query) {
        Rate rate = rates.isEmpty() ? null : rates.get(ReadClass.of(query));
        if (rate != null) {
            rate.accepted++;
            rate.adapt();
        }
    }

    void recordRefused(Query query) {
        Rate rate = rates.computeIfAbsent(ReadClass.of(query), unused -> new Rate());
        rate.refused++;
        rate.lastRefusal = System.nanoTime();
        rate.adapt();
    }
}
