import java.util.List;
import java.util.stream.IntStream;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisPooled;
import redis.clients.jedis.Response;
import redis.clients.jedis.exceptions.JedisDataException;
import redis.clients.jedis.params.SetParams;

/** Uses a Redis client as a Java application does: connects, pipelines, and handles errors. */
public final class Client {
    private Client() {}

    public static void main(String[] arguments) {
        try (JedisPooled client = new JedisPooled(HostAndPort.from(arguments[0]).getHost(), HostAndPort.from(arguments[0]).getPort())) {
            expect("a", client.get("names:a"));
            expect(null, client.get("names:none"));
            expect("OK", client.set("names:java", "1", SetParams.setParams().ex(60)));
            expect("1", client.get("names:java"));
            expect(1L, client.del("names:java"));
            expect("java", client.get("names:java"));
            try (var pipeline = client.pipelined()) {
                List<Response<String>> answers =
                        IntStream.range(0, 100).mapToObj(number -> pipeline.get("names:" + number)).toList();
                pipeline.sync();
                IntStream.range(0, 100).forEach(number -> expect("" + number, answers.get(number).get()));
            }
            fails(() -> client.get("names:fail"));
            fails(() -> client.incr("names:a"));
        }
        System.out.println("ok");
    }

    private static void expect(Object wanted, Object found) {
        if (!java.util.Objects.equals(wanted, found)) {
            throw new AssertionError("wanted " + wanted + ", found " + found);
        }
    }

    private static void fails(Runnable call) {
        try {
            call.run();
        } catch (JedisDataException expected) {
            return;
        }
        throw new AssertionError("an error was treated as a reply");
    }
}
