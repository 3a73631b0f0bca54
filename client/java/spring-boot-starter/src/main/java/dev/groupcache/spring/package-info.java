// Describes the package.

/**
 * Spring's cache annotations on groupcache.
 *
 * <p>{@code GroupcacheInterceptor} turns an annotated call into a {@code CachedCall}, which has the order of its steps.
 * A {@code Read} is its lookup in one cache, and depends on the {@code Scope}: the transaction or persistence context
 * that is open. {@code CacheStore} talks to the nodes.
 */
package dev.groupcache.spring;
