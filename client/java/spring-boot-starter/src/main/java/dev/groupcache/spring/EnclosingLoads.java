// The keys that a call is nested in the loads of.
package dev.groupcache.spring;

record EnclosingLoads(CacheStore store, String key, EnclosingLoads outer, int depth) {
    static final EnclosingLoads NONE = new EnclosingLoads(null, null, null, 0);

    private static final ThreadLocal<EnclosingLoads> CURRENT = new ThreadLocal<>();

    interface Body<T, E extends Throwable> {
        T run() throws E;
    }

    static EnclosingLoads current() {
        EnclosingLoads current = CURRENT.get();
        return current == null ? NONE : current;
    }

    EnclosingLoads with(CacheStore innerStore, String innerKey) {
        return new EnclosingLoads(innerStore, innerKey, this, depth + 1);
    }

    boolean includes(CacheStore otherStore, String otherKey) {
        return outer != null
                && (key.equals(otherKey) && store.sharesGroupWith(otherStore) || outer.includes(otherStore, otherKey));
    }

    <T, E extends Throwable> T around(Body<T, E> body) throws E {
        EnclosingLoads previous = CURRENT.get();
        CURRENT.set(this);
        try {
            return body.run();
        } finally {
            CURRENT.set(previous);
        }
    }
}
