// Where a call should go.
package dev.groupcache.internal;

/** {@code group} matters only for reads. */
record Route(Kind kind, long keyHash, String group) {
    static final Route ANY = new Route(Kind.ANY, 0, "");

    enum Kind {
        ANY,
        /** To the key's owner. */
        WRITE,
        /** To the key's zone replica, or else its owner. */
        READ,
        /** To one of the nodes that share the reads of a hot key. */
        SPREAD
    }
}
