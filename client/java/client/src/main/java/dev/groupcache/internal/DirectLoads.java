// Runs getters without the cluster, one at a time for each key.
package dev.groupcache.internal;

import groupcache.v1.Session.GetterResult;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.concurrent.Future;

/**
 * The process does not learn of Removes, so nothing is cached, and no read joins a load that has started. Those that
 * arrive meanwhile share the next one.
 */
final class DirectLoads {
    private final Loop loop;
    // Each key that is being loaded, with the reads that wait for its next load.
    private final Map<Key, List<Waiter>> waiting = new HashMap<>();

    private record Key(String group, Class<?> codec, String key) {}

    private record Waiter(Read read, int index) {
        boolean hasLeft() {
            return !read.needs(index);
        }
    }

    DirectLoads(Loop loop) {
        this.loop = loop;
    }

    void load(Read read, List<Integer> indexes) {
        List<Attempt> attempts = new ArrayList<>();
        for (int index : indexes) {
            if (!read.needs(index)) {
                continue;
            }
            Key key = new Key(read.query.group(), read.query.codec(), read.keys.get(index));
            Waiter waiter = new Waiter(read, index);
            List<Waiter> next = waiting.get(key);
            if (next == null) {
                attempts.add(new Load(key, waiter, List.of(waiter)).attempt);
            } else {
                next.add(waiter);
            }
        }
        if (!attempts.isEmpty()) {
            read.loader.start(attempts);
        }
    }

    private void startNext(Key key, List<Waiter> unserved) {
        List<Waiter> waiters = waiting.remove(key);
        waiters.addAll(unserved);
        waiters.removeIf(Waiter::hasLeft);
        if (waiters.isEmpty()) {
            return;
        }
        long now = System.nanoTime();
        Waiter runner = waiters.stream()
                .max(Comparator.comparingLong(waiter -> waiter.read.deadline - now))
                .orElseThrow();
        runner.read.loader.start(List.of(new Load(key, runner, waiters).attempt));
    }

    private final class Load implements Attempt.Receiver {
        private final Key key;
        private final List<Waiter> waiters;
        private final Attempt attempt;
        private final Future<?> timer;
        private boolean hasEnded;

        Load(Key key, Waiter runner, List<Waiter> waiters) {
            this.key = key;
            this.waiters = waiters;
            this.attempt = new Attempt(runner.read, runner.index, OptionalLong.empty(), this);
            // A getter that hangs must not block its key for ever.
            this.timer = loop.after(Loop.until(runner.read.deadline) + runner.read.query.timeout(), this::decline);
            waiting.put(key, new ArrayList<>());
        }

        @Override
        public void share(GetterResult result) {
            Outcome outcome = Outcome.of(result, Outcome.Origin.DIRECT);
            for (Waiter waiter : waiters) {
                waiter.read.deliver(waiter.index, outcome);
            }
            decline();
        }

        @Override
        public void decline() {
            if (!hasEnded) {
                hasEnded = true;
                attempt.expire();
                Loop.cancel(timer);
                startNext(key, waiters);
            }
        }

        @Override
        public boolean isDirect() {
            return true;
        }
    }
}
