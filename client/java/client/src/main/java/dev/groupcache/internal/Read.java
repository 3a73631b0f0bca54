// A read of distinct keys, which collects their outcomes.
package dev.groupcache.internal;

import java.util.Arrays;
import java.util.List;

/** Its result has an outcome for each key. The first one that is delivered counts. */
final class Read extends Operation<List<Outcome>> {
    final Query query;
    final List<String> keys;
    // Null unless the mode has a getter.
    final Loader loader;
    // Why it has fallen back to its getter, or null.
    volatile String outage;

    private final Outcome[] outcomes;
    private int missing;
    private boolean interrupted;

    Read(Loop loop, Query query, List<String> keys, Loader loader) {
        super(loop, query.timeout());
        this.query = query;
        this.keys = keys;
        this.loader = loader;
        this.outcomes = new Outcome[keys.size()];
        this.missing = keys.size();
    }

    boolean needs(int index) {
        return outcomes[index] == null;
    }

    void deliver(int index, Outcome outcome) {
        if (!needs(index)) {
            return;
        }
        outcomes[index] = outcome;
        missing--;
        if (missing == 0) {
            result().complete(Arrays.asList(outcomes));
        }
    }

    boolean wasInterrupted() {
        return interrupted;
    }

    @Override
    void interrupt(Failure failure) {
        if (isDone()) {
            return;
        }
        interrupted = true;
        for (int index = 0; index < outcomes.length; index++) {
            deliver(index, Outcome.failed(failure));
        }
    }
}
