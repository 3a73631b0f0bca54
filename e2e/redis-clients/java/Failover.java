import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;
import io.netty.channel.ChannelDuplexHandler;
import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelPromise;
import java.time.Duration;
import java.util.Scanner;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.ToLongFunction;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;

/** Increments the key on each line of the input with the settings of docs/redis.md, and prints the result. */
public final class Failover {
    private Failover() {}

    public static void main(String[] arguments) {
        HostAndPort address = HostAndPort.from(arguments[0]);
        ToLongFunction<String> increment = arguments[1].equals("Jedis") ? withJedis(address) : withLettuce(address);
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            try {
                System.out.println(increment.applyAsLong(input.nextLine()));
            } catch (RuntimeException error) {
                System.out.println("error: " + error);
            }
        }
        System.exit(0);
    }

    private static ToLongFunction<String> withJedis(HostAndPort address) {
        var settings = DefaultJedisClientConfig.builder().socketTimeoutMillis(10_000).build();
        return redis.clients.jedis.RedisClient.builder().hostAndPort(address).clientConfig(settings).build()::incr;
    }

    private static ToLongFunction<String> withLettuce(HostAndPort address) {
        var resources = ClientResources.builder().nettyCustomizer(new NettyCustomizer() {
            @Override
            public void afterChannelInitialized(Channel channel) {
                channel.pipeline().addFirst(new CloseWhenSilent());
            }
        }).build();
        var uri = RedisURI.Builder.redis(address.getHost(), address.getPort()).withTimeout(Duration.ofSeconds(10));
        RedisClient client = RedisClient.create(resources, uri.build());
        client.setOptions(ClientOptions.builder().replayFilter(command -> true).build());
        return client.connect().sync()::incr;
    }

    /** Closes a connection that gets no reply for 10 s, so that Lettuce connects again. */
    private static final class CloseWhenSilent extends ChannelDuplexHandler {
        private Future<?> timer;

        @Override
        public void write(ChannelHandlerContext context, Object message, ChannelPromise promise) {
            if (timer == null) {
                timer = context.executor().schedule(() -> context.close(), 10, TimeUnit.SECONDS);
            }
            context.write(message, promise);
        }

        @Override
        public void channelRead(ChannelHandlerContext context, Object message) {
            if (timer != null) {
                timer.cancel(false);
                timer = null;
            }
            context.fireChannelRead(message);
        }
    }
}
