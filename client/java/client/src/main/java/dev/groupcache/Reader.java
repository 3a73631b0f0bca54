// The kinds of read that go to the nodes.
package dev.groupcache;

import dev.groupcache.internal.Attempt;
import dev.groupcache.internal.Loader;
import dev.groupcache.internal.Outcome;
import dev.groupcache.internal.Query;
import dev.groupcache.internal.Query.Mode;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/** Each call completes on the executor that it is given. */
record Reader<V>(Handle<V> handle) {
    CompletableFuture<Optional<V>> one(Executor executor, String key, Mode mode, Loader loader) {
        CallFuture<Optional<V>> future = new CallFuture<>(executor);
        readOne(future, key, mode, loader, Optional::ofNullable);
        return future;
    }

    CompletableFuture<Lookup<V>> lookup(Executor executor, String key) {
        CallFuture<Lookup<V>> future = new CallFuture<>(executor);
        Loader loader = attempts -> future.run(() -> handOver(attempts.get(0), future));
        readOne(future, key, Mode.LOAD, loader, Reader::lookupOf);
        return future;
    }

    /** {@code loader} may be null. */
    CompletableFuture<Results<V>> many(Executor executor, Collection<String> keys, Loader loader) {
        CallFuture<Results<V>> future = new CallFuture<>(executor);
        Reading<V> reading = new Reading<>(handle, loader == null ? Mode.GET : Mode.LOAD, loader, future);
        Set<String> distinct = new LinkedHashSet<>(keys);
        List<String> wanted = new ArrayList<>();
        for (String key : distinct) {
            Lookup<V> near = handle.readNear(key);
            if (near == null) {
                wanted.add(key);
            } else if (near instanceof Lookup.Found<V> found) {
                reading.values.put(key, found.value());
            }
        }
        reading.start(
                wanted,
                () -> future.succeed(
                        new Results<>(inOrder(distinct, reading.values), inOrder(distinct, reading.failures))));
        return future;
    }

    CompletableFuture<LoadOutcome> offer(String key, Loaded<V> result) {
        CallFuture<LoadOutcome> future = new CallFuture<>(handle.engine().threads());
        try {
            List<String> keys = List.of(Arguments.name("key", key));
            EncodedResult encoded = EncodedResult.of(handle, result);
            AtomicReference<LoadOutcome> ended = new AtomicReference<>();
            Loader loader = attempts -> ended.set(encoded.end(attempts.get(0)));
            Query query = handle.query(Mode.OFFER).with(Mode.OFFER, false);
            future.after(
                    handle.engine().transport().read(query, keys, loader),
                    outcomes -> future.succeed(afterOffer(key, ended.get(), outcomes.get(0))));
        } catch (IllegalArgumentException e) {
            future.fail(Exceptions.invalid(e));
        } catch (GroupcacheException e) {
            future.fail(e);
        }
        return future;
    }

    /** {@code ended} is null if the offer was not asked for. */
    private LoadOutcome afterOffer(String key, LoadOutcome ended, Outcome outcome) {
        if (outcome.failure() != null) {
            if (handle.hasFallback() && outcome.failure().meansNoNodeCanServe()) {
                return LoadOutcome.DIRECT;
            }
            throw Exceptions.of(outcome.failure(), null, false);
        }
        if (ended != null) {
            return ended;
        }
        try {
            if (outcome.value() != null) {
                handle.decode(outcome.value());
            }
            return LoadOutcome.NOT_NEEDED;
        } catch (GroupcacheException undecodable) {
            handle.engine().repairs().start(handle.state().name, key, outcome.ageMillis());
            return LoadOutcome.DIRECT;
        }
    }

    private <R> void readOne(CallFuture<R> future, String key, Mode mode, Loader loader, Function<V, R> convert) {
        Reading<V> reading = new Reading<>(handle, mode, loader, future);
        reading.start(List.of(key), () -> {
            if (reading.failures.isEmpty()) {
                future.succeed(convert.apply(reading.values.get(key)));
            } else {
                future.fail(reading.failures.get(key));
            }
        });
    }

    private void handOver(Attempt attempt, CallFuture<Lookup<V>> future) {
        LoadAttempt<V> offered = new CallerAttempt<>(handle, attempt);
        if (!future.isDone()) {
            handle.state().misses.increment();
            handle.state().getterCalls.increment();
            handle.state().fallbacks.add(attempt.isDirect() ? 1 : 0);
        }
        // A caller that has left, or has got an earlier attempt, cannot take this one.
        if (!future.succeed(new Lookup.Load<>(offered))) {
            offered.decline();
        }
    }

    private static <V> Lookup<V> lookupOf(V value) {
        return value == null ? new Lookup.NotFound<>() : new Lookup.Found<>(value);
    }

    private static <T> Map<String, T> inOrder(Set<String> keys, Map<String, T> unordered) {
        Map<String, T> ordered = new LinkedHashMap<>();
        for (String key : keys) {
            T item = unordered.get(key);
            if (item != null) {
                ordered.put(key, item);
            }
        }
        return ordered;
    }
}
