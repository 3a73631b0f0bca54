// The bounded list of removals that have failed, and the count of those that are given up.
package dev.groupcache.internal;

import java.lang.System.Logger.Level;
import java.util.EnumMap;
import java.util.EnumSet;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Any thread may call its methods. A removal stays in the list while it is being repeated. */
final class PendingRemovals {
    private static final String CONSEQUENCE = "failed removals are lost, so old values may be served until they expire";

    private final long writeTimeout;
    private final Map<Removal, Entry> entries = new LinkedHashMap<>();
    private final Map<Removal.Limit, Integer> counts = new EnumMap<>(Removal.Limit.class);
    // Since the list was last empty.
    private final Set<Loss> logged = EnumSet.noneOf(Loss.class);
    // Registered only while the list has entries, so that it keeps no idle client alive.
    private final Thread exitHook = new Thread(this::awaitDeliveryAtExit, "groupcache-exit");
    private long lost;
    private boolean isClosed;

    private enum Loss {
        OVERFLOW,
        REFUSED,
        CLOSED
    }

    /** Each failure makes a new one, so they are compared by identity. */
    record Entry(Removal removal, long sourceVersion) {}

    PendingRemovals(long writeTimeout) {
        this.writeTimeout = writeTimeout;
    }

    synchronized int size() {
        return entries.size();
    }

    synchronized long lost() {
        return lost;
    }

    synchronized void add(Removal removal, long sourceVersion) {
        Removal.Limit limit = removal.kind().limit;
        Entry earlier = entries.get(removal);
        if (isClosed) {
            lose(1, Loss.CLOSED, "the client is closed");
        } else if (earlier != null) {
            entries.put(removal, new Entry(removal, Math.max(sourceVersion, earlier.sourceVersion)));
        } else if (counts.getOrDefault(limit, 0) == limit.count) {
            lose(1, Loss.OVERFLOW, "too many are pending");
        } else {
            if (entries.isEmpty()) {
                setExitHook(true);
            }
            entries.put(removal, new Entry(removal, sourceVersion));
            counts.merge(limit, 1, Integer::sum);
        }
    }

    /** Returns the next to repeat, or null. It moves to the end, so that one which keeps failing blocks no other. */
    synchronized Entry next() {
        if (entries.isEmpty()) {
            return null;
        }
        Entry first = entries.remove(entries.keySet().iterator().next());
        entries.put(first.removal, first);
        return first;
    }

    /** It stays if it has failed again since {@link #next}: the repeat may precede that call's change of the source. */
    synchronized void remove(Entry entry) {
        if (entries.get(entry.removal) != entry) {
            return;
        }
        entries.remove(entry.removal);
        counts.merge(entry.removal.kind().limit, -1, Integer::sum);
        if (entries.isEmpty()) {
            onEmpty();
        }
    }

    synchronized void removeRefused(Entry entry, Failure refusal) {
        lose(1, Loss.REFUSED, "a node refuses them in the group " + entry.removal.group() + ": " + refusal.message());
        remove(entry);
    }

    /** Gives up what is left, and whatever is added later. */
    synchronized void close() {
        isClosed = true;
        if (!entries.isEmpty()) {
            lose(entries.size(), Loss.CLOSED, "the client closes with " + entries.size() + " pending");
            entries.clear();
            onEmpty();
        }
    }

    private void onEmpty() {
        logged.retainAll(Set.of(Loss.CLOSED));
        setExitHook(false);
        notifyAll();
    }

    private void lose(int count, Loss cause, String explanation) {
        lost += count;
        if (logged.add(cause)) {
            Loop.LOG.log(Level.WARNING, CONSEQUENCE + ": " + explanation);
        }
    }

    private void setExitHook(boolean isWanted) {
        try {
            if (isWanted) {
                Runtime.getRuntime().addShutdownHook(exitHook);
            } else {
                Runtime.getRuntime().removeShutdownHook(exitHook);
            }
        } catch (IllegalStateException e) {
            Loop.LOG.log(Level.DEBUG, "the JVM is already shutting down", e);
        }
    }

    /** It does not close the client, which other shutdown hooks may still use. The repeats continue meanwhile. */
    private synchronized void awaitDeliveryAtExit() {
        long deadline = System.nanoTime() + writeTimeout;
        try {
            while (!entries.isEmpty() && Loop.until(deadline) > 0) {
                TimeUnit.NANOSECONDS.timedWait(this, Loop.until(deadline));
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        if (!entries.isEmpty()) {
            // The JDK's logging has closed its handlers in a shutdown hook of its own.
            System.err.println("groupcache: " + CONSEQUENCE + ": the JVM exits with " + entries.size() + " pending");
        }
    }
}
