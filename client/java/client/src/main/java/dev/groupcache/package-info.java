// The public API of the Java client.

/**
 * The Java client of a groupcache cluster. Start with {@link dev.groupcache.GroupcacheClient}, or in unit tests with
 * {@link dev.groupcache.FakeCluster}. The packages below this one are not part of the API.
 */
package dev.groupcache;
