// How calls reach the nodes.

/**
 * Not part of the API. It knows nothing of codecs or of the public exceptions.
 *
 * <p>All state belongs to the client's one I/O thread, so there are no locks. Other threads only pass operations to
 * {@link dev.groupcache.internal.Transport} and end {@link dev.groupcache.internal.Attempt}s. The application's code
 * never runs on that thread, because writes in the whole cluster wait for its acknowledgements.
 *
 * <pre>
 * Transport      starts operations, with their deadlines
 * Reads, Write   the steps of a read; the attempts of a write
 * RoutedCall     retries and failover
 * Pool           addresses, reconnects and the routing table
 * Connection     one node: failure detection and unary calls
 * Session        the reads of one connection, with its loads and its lease
 * Link           gRPC, or the fake
 * </pre>
 */
package dev.groupcache.internal;
