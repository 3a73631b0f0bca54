// Finds the IP addresses of a host.
package dev.groupcache.internal;

import io.netty.channel.socket.nio.NioDatagramChannel;
import io.netty.channel.socket.nio.NioSocketChannel;
import io.netty.resolver.dns.DnsNameResolver;
import io.netty.resolver.dns.DnsNameResolverBuilder;
import io.netty.resolver.dns.DnsNameResolverChannelStrategy;
import io.netty.resolver.dns.NoopDnsCache;
import io.netty.resolver.dns.NoopDnsCnameCache;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;

/**
 * The JDK keeps addresses for 30 s, in which a rolling restart can replace all pods. So on Linux this asks the name
 * servers itself, and uses the JDK only for names that they do not know.
 */
final class Resolver {
    private static final long QUERY_TIMEOUT_MILLIS = 2000;

    private final Loop loop;
    private final UnaryOperator<DnsNameResolverBuilder> settings;
    private DnsNameResolver dns;

    Resolver(Loop loop, UnaryOperator<DnsNameResolverBuilder> settings) {
        this.loop = loop;
        this.settings = settings;
    }

    /** The future may complete on any thread. */
    CompletableFuture<List<InetAddress>> resolve(String host) {
        CompletableFuture<List<InetAddress>> result = new CompletableFuture<>();
        if (!System.getProperty("os.name").equals("Linux")) {
            askJdk(host, result);
            return result;
        }
        try {
            var query = dns().resolveAll(host);
            query.addListener(done -> {
                if (query.isSuccess()) {
                    result.complete(query.getNow());
                } else {
                    askJdk(host, result);
                }
            });
        } catch (RuntimeException e) {
            Loop.LOG.log(System.Logger.Level.DEBUG, "cannot query the name servers", e);
            askJdk(host, result);
        }
        return result;
    }

    void close() {
        if (dns != null) {
            dns.close();
        }
    }

    private DnsNameResolver dns() {
        if (dns == null) {
            DnsNameResolverBuilder builder = new DnsNameResolverBuilder(loop.netty())
                    .datagramChannelType(NioDatagramChannel.class)
                    // One socket would stay with a name server that is gone, until its NAT entry expires.
                    .datagramChannelStrategy(DnsNameResolverChannelStrategy.ChannelPerResolution)
                    .socketChannelType(NioSocketChannel.class)
                    .resolveCache(NoopDnsCache.INSTANCE)
                    .cnameCache(NoopDnsCnameCache.INSTANCE)
                    .queryTimeoutMillis(QUERY_TIMEOUT_MILLIS);
            dns = settings.apply(builder).build();
        }
        return dns;
    }

    private static void askJdk(String host, CompletableFuture<List<InetAddress>> result) {
        Thread thread = new Thread(() -> lookUp(host, result), "groupcache-resolver");
        thread.setDaemon(true);
        thread.start();
    }

    private static void lookUp(String host, CompletableFuture<List<InetAddress>> result) {
        try {
            result.complete(List.of(InetAddress.getAllByName(host)));
        } catch (UnknownHostException | RuntimeException e) {
            result.completeExceptionally(e);
        }
    }
}
