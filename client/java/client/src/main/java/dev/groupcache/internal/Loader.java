// The getter of one read.
package dev.groupcache.internal;

import java.util.List;

/** The getter of one read, which can be asked several times. */
@FunctionalInterface
public interface Loader {
    /** Has another thread load the keys and end each attempt. This runs on the I/O thread. */
    void start(List<Attempt> attempts);
}
