// A redis-server process for the tests of one class.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Stream;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.RedisConnection;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.serializer.RedisSerializer;

final class RedisServer implements AutoCloseable {
    /** With an address of its own, no other process takes the port before the server does. */
    final String host = "127.0." + ThreadLocalRandom.current().nextInt(1, 255) + ".1";

    final int port;

    private final Process process;
    private final Thread cleaner = new Thread(this::kill);
    private final List<LettuceConnectionFactory> factories = new ArrayList<>();

    RedisServer() {
        try {
            try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getByName(host))) {
                port = free.getLocalPort();
            }
            process = new ProcessBuilder("redis-server", "--bind", host, "--port", "" + port, "--save", "")
                    .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                    .start();
        } catch (IOException e) {
            throw new UncheckedIOException("these tests need redis-server", e);
        }
        Runtime.getRuntime().addShutdownHook(cleaner);
        newConnections(0);
        eventually().ignoreExceptions().untilAsserted(this::flush);
    }

    /** The connections to database 0. */
    RedisConnectionFactory connections() {
        return factories.get(0);
    }

    RedisConnectionFactory newConnections(int database) {
        RedisStandaloneConfiguration address = new RedisStandaloneConfiguration(host, port);
        address.setDatabase(database);
        LettuceConnectionFactory factory = new LettuceConnectionFactory(address);
        factory.start();
        factories.add(factory);
        return factory;
    }

    /** Spring Data Redis 4 otherwise writes in the background, so that a read can overtake a write. */
    static RedisCacheWriter immediateWriter(RedisConnectionFactory connections) {
        RedisCacheWriter writer = RedisCacheWriter.nonLockingRedisCacheWriter(connections);
        DirectFieldAccessor fields = new DirectFieldAccessor(writer);
        if (fields.isWritableProperty("asynchronousWrites")) {
            fields.setPropertyValue("asynchronousWrites", false);
        }
        return writer;
    }

    void flush() {
        try (RedisConnection connection = connections().getConnection()) {
            connection.serverCommands().flushAll();
        }
    }

    void refusingRemovals(Runnable work) {
        setPermission("-@keyspace");
        try {
            work.run();
        } finally {
            setPermission("+@keyspace");
        }
    }

    private void setPermission(String rule) {
        try (RedisConnection connection = connections().getConnection()) {
            connection.execute(
                    "ACL",
                    Stream.of("SETUSER", "default", rule)
                            .map(RedisSerializer.string()::serialize)
                            .toArray(byte[][]::new));
        }
    }

    @Override
    public void close() {
        factories.forEach(LettuceConnectionFactory::destroy);
        kill();
        Runtime.getRuntime().removeShutdownHook(cleaner);
    }

    private void kill() {
        process.destroyForcibly().onExit().join();
    }
}
