// Three nodes and two applications, which the tests of one JVM share.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;

import dev.groupcache.nodes.TestCluster;
import dev.groupcache.spring.shop.Shop;
import java.util.UUID;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

record Deployment(TestCluster cluster, Shop first, Shop second) implements AutoCloseable {
    /** With long timeouts, a busy machine fails no load, and costs no node its lease. */
    static final String GROUPS = """
            - {name: spring, loader: Caller, nearCache: Leased, loadTimeoutMilliseconds: 60000}
            - {name: refreshed, loader: Caller, loadTimeoutMilliseconds: 60000, ttlSeconds: 60,
               staleWhileRevalidateSeconds: 600}
            - {name: stale-if-error, loader: Caller, loadTimeoutMilliseconds: 60000, ttlSeconds: 60,
               staleIfErrorSeconds: 600}
            - {name: hasty, loader: Caller, loadTimeoutMilliseconds: 100}
            invalidation: {stalenessBoundSeconds: 10}
            """;

    static String newKey() {
        return UUID.randomUUID().toString();
    }

    /** Until then, methods run uncached. */
    static void awaitCaching(Shop shop) {
        eventually().until(() -> {
            String key = newKey();
            shop.methods().get(key, () -> "first");
            return shop.methods().get(key, () -> "second").equals("first");
        });
    }

    @Override
    public void close() {
        first.close();
        second.close();
        cluster.close();
    }

    private static Deployment start() {
        TestCluster cluster = TestCluster.start(3, GROUPS);
        try {
            // One has a near cache and the other has none, so that both kinds of hit are tested.
            Shop first = new Shop(cluster.addresses());
            Shop second = new Shop(cluster.addresses(), "groupcache.near-cache-size=0");
            awaitCaching(first);
            awaitCaching(second);
            return new Deployment(cluster, first, second);
        } catch (RuntimeException e) {
            cluster.close();
            throw e;
        }
    }

    /** Passes the deployment to a test's constructor. JUnit closes it after the last test. */
    static final class Shared implements ParameterResolver {
        @Override
        public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
            return parameter.getParameter().getType() == Deployment.class;
        }

        @Override
        public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
            ExtensionContext.Store store = context.getRoot().getStore(ExtensionContext.Namespace.GLOBAL);
            if (store.get(Deployment.class) == null) {
                store.put(Deployment.class, start());
            }
            return store.get(Deployment.class);
        }
    }
}
