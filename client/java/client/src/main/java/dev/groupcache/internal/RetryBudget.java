// Limits retries, so that they add little to the load on a failing cluster.
package dev.groupcache.internal;

/** As in gRPC: a failure takes tokens, a success returns one, and retries need more than half of them. */
final class RetryBudget {
    private static final int MAX_FAILURES = 100;

    private final int successesPerFailure;
    private int taken;

    RetryBudget(int successesPerFailure) {
        this.successesPerFailure = successesPerFailure;
    }

    void recordSuccess() {
        taken = Math.max(taken - 1, 0);
    }

    /** Returns whether the call may be retried. */
    boolean recordFailure() {
        int tokens = MAX_FAILURES * successesPerFailure;
        taken = Math.min(taken + successesPerFailure, tokens);
        return taken < tokens / 2;
    }
}
