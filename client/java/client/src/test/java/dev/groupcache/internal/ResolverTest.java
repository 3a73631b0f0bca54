// A change of a name's addresses is seen at once, although the JDK and the record's TTL would hide it.
package dev.groupcache.internal;

import static org.assertj.core.api.Assertions.assertThat;

import io.netty.resolver.ResolvedAddressTypes;
import io.netty.resolver.dns.SingletonDnsServerAddressStreamProvider;
import java.io.IOException;
import java.net.DatagramPacket;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class ResolverTest {
    private static final int LIMIT_MILLIS = 120_000;

    @Test
    void eachResolutionAsksTheNameServerFromANewSocket() throws Exception {
        Loop loop = new Loop();
        try (DatagramSocket server = new DatagramSocket(0, InetAddress.getByName("127.0.0.1"))) {
            server.setSoTimeout(LIMIT_MILLIS);
            InetSocketAddress address = (InetSocketAddress) server.getLocalSocketAddress();
            Resolver resolver = new Resolver(
                    loop,
                    builder -> builder.nameServerProvider(new SingletonDnsServerAddressStreamProvider(address))
                            .resolvedAddressTypes(ResolvedAddressTypes.IPV4_ONLY)
                            .searchDomains(List.of())
                            .optResourceEnabled(false)
                            .queryTimeoutMillis(LIMIT_MILLIS));
            Set<Integer> ports = new HashSet<>();
            for (String ip : List.of("127.0.0.2", "127.0.0.3", "127.0.0.4")) {
                CompletableFuture<List<InetAddress>> resolved = resolver.resolve("cache.test");
                ports.add(answer(server, InetAddress.getByName(ip)));
                assertThat(resolved.get(LIMIT_MILLIS, TimeUnit.MILLISECONDS))
                        .containsExactly(InetAddress.getByName(ip));
            }
            assertThat(ports).hasSizeGreaterThan(1);
            resolver.close();
        } finally {
            loop.stop();
        }
    }

    /** Answers with one A record that is valid for an hour, and returns the port that the query came from. */
    private static int answer(DatagramSocket server, InetAddress ip) throws IOException {
        DatagramPacket packet = new DatagramPacket(new byte[512], 512);
        server.receive(packet);
        ByteBuffer message = ByteBuffer.wrap(packet.getData()).position(packet.getLength());
        // The flags of a response, and the number of answers.
        message.putShort(2, (short) 0x8180).putShort(6, (short) 1);
        // The name in the question, the type and the class.
        message.putShort((short) 0xC00C).putShort((short) 1).putShort((short) 1);
        message.putInt(3600).putShort((short) 4).put(ip.getAddress());
        packet.setData(message.array(), 0, message.position());
        server.send(packet);
        return packet.getPort();
    }
}
