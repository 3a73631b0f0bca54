// The number of getters that wait for the calls of the current thread.
package dev.groupcache;

import java.util.concurrent.Callable;

final class Nesting {
    private static final ThreadLocal<Integer> DEPTH = new ThreadLocal<>();

    private Nesting() {}

    static int depth() {
        Integer depth = DEPTH.get();
        return depth == null ? 0 : depth;
    }

    static <T> T call(int depth, Callable<T> getter) throws Exception {
        Integer outer = DEPTH.get();
        DEPTH.set(depth);
        try {
            return getter.call();
        } finally {
            DEPTH.set(outer);
        }
    }
}
