// What goes to a group, and what comes back.
package dev.groupcache.spring;

import java.time.Duration;

sealed interface Entry {
    /** A value on its way to the cache. It is encoded early, because the application may modify it afterwards.
     * The TTL is null unless the value has one of its own. */
    record Encoded(byte[] bytes, Duration ttl) implements Entry {}

    /** A new copy of a cached value, which may be null. */
    record Decoded(Object value) implements Entry {}

    /** Tells the waiting callers that there is no result to share. It is never cached. */
    record Released() implements Entry {}
}
