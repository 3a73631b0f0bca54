// One read from the nodes: decodes and counts its outcomes, and loads the values that cannot be decoded.
package dev.groupcache;

import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Loader;
import dev.groupcache.internal.Outcome;
import dev.groupcache.internal.Query;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Its steps run one after the other, on the executor of its future. */
final class Reading<V> {
    final Map<String, V> values = new HashMap<>();
    final Map<String, GroupcacheException> failures = new HashMap<>();

    private final Handle<V> handle;
    private final Query query;
    private final Loader loader;
    private final CallFuture<?> future;

    /** {@code loader} is null unless the mode has a getter. */
    Reading(Handle<V> handle, Query.Mode mode, Loader loader, CallFuture<?> future) {
        this.handle = handle;
        this.query = handle.query(mode);
        this.loader = loader;
        this.future = future;
    }

    /** Reads distinct keys, and then runs {@code finish}. */
    void start(List<String> keys, Runnable finish) {
        List<String> valid = new ArrayList<>(keys.size());
        for (String key : keys) {
            try {
                valid.add(Arguments.name("key", key));
            } catch (IllegalArgumentException e) {
                recordFailure(key, Exceptions.invalid(e));
            }
        }
        if (valid.isEmpty()) {
            finish.run();
            return;
        }
        future.after(
                handle.engine().transport().read(query, valid, loader), outcomes -> record(valid, outcomes, finish));
    }

    private void record(List<String> keys, List<Outcome> outcomes, Runnable finish) {
        // The caller has left, or has got a load attempt.
        if (future.isDone()) {
            return;
        }
        Map<String, Long> undecodableAges = new LinkedHashMap<>();
        for (int i = 0; i < keys.size(); i++) {
            Outcome outcome = outcomes.get(i);
            try {
                record(keys.get(i), outcome);
            } catch (GroupcacheException undecodable) {
                if (query.mode().waitsForNoLoad()) {
                    handle.state().misses.increment();
                } else if (loader == null || !isFromNode(outcome)) {
                    recordFailure(keys.get(i), undecodable);
                } else {
                    undecodableAges.put(keys.get(i), outcome.ageMillis());
                }
            }
        }
        if (undecodableAges.isEmpty()) {
            finish.run();
        } else {
            reload(undecodableAges, finish);
        }
    }

    private void reload(Map<String, Long> ages, Runnable finish) {
        List<String> keys = List.copyOf(ages.keySet());
        Query direct = query.with(Query.Mode.DIRECT, query.hasFallback());
        future.after(handle.engine().transport().read(direct, keys, loader), outcomes -> {
            for (int i = 0; i < keys.size(); i++) {
                // A process that cannot do better leaves the value to those that can read it.
                if (outcomes.get(i).failure() == null) {
                    handle.engine().repairs().start(query.group(), keys.get(i), ages.get(keys.get(i)));
                }
            }
            record(keys, outcomes, finish);
        });
    }

    /** Throws only if the codec fails. */
    private void record(String key, Outcome outcome) {
        GroupState state = handle.state();
        Failure failure = outcome.failure();
        if (outcome.origin() == Outcome.Origin.DIRECT) {
            state.fallbacks.increment();
        }
        if (failure != null && !isMiss(failure)) {
            Throwable own = loader instanceof GetterLoader<?> getter ? getter.errorOf(key) : null;
            recordFailure(key, Exceptions.of(failure, own, false));
        } else if (outcome.value() == null) {
            state.misses.increment();
        } else {
            values.put(key, handle.decode(outcome.value()));
            (outcome.origin() == Outcome.Origin.CACHE ? state.remoteHits : state.misses).increment();
        }
    }

    /** A read that waits for no load may still get the failure of one. */
    private boolean isMiss(Failure failure) {
        return query.mode().waitsForNoLoad()
                && (failure.reason().equals(Failure.LOADER_FAILED)
                        || (query.hasFallback() && failure.meansNoNodeCanServe()));
    }

    private void recordFailure(String key, GroupcacheException failure) {
        handle.state().readErrors.increment();
        failures.put(key, failure);
    }

    private static boolean isFromNode(Outcome outcome) {
        return outcome.origin() == Outcome.Origin.CACHE || outcome.origin() == Outcome.Origin.LOAD;
    }
}
