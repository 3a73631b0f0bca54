// The connections to one cluster, and their configuration.
package dev.groupcache;

import dev.groupcache.internal.GrpcLink;
import dev.groupcache.internal.Link;
import dev.groupcache.internal.Target;
import dev.groupcache.internal.Tls;
import dev.groupcache.internal.Tokens;
import dev.groupcache.internal.Transport;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import javax.net.ssl.KeyManager;
import javax.net.ssl.TrustManager;

/**
 * The connections to one cluster. It is safe for concurrent use, and batches best if the whole process shares it.
 *
 * <pre>{@code
 * GroupcacheClient client = GroupcacheClient.builder("quickstart:8080").build();
 * Group<String> users = client.group("users", Codec.string());
 * Optional<String> name = users.getOrLoad("42", key -> Loaded.of(database.nameOf(key)));
 * }</pre>
 */
public final class GroupcacheClient implements AutoCloseable {
    private final Engine engine;
    private final long readTimeout;
    private final long writeTimeout;
    private final Map<String, GroupState> groups = new ConcurrentHashMap<>();

    private GroupcacheClient(Builder settings, Transport transport) {
        this.readTimeout = settings.readTimeout;
        this.writeTimeout = settings.writeTimeout;
        this.engine = new Engine(transport, new Threads(settings.executor), new Repairs(transport, writeTimeout));
    }

    /**
     * Starts the configuration of a client. It connects to every IP address of each host, and follows changes, so on
     * Kubernetes use the headless Service. The address of a load balancer also works, with an extra hop.
     *
     * @param addresses "host:port", or several separated by commas. The port defaults to 8080, and the prefix
     *     "https://" enables TLS.
     * @throws IllegalArgumentException if an address is invalid
     */
    public static Builder builder(String addresses) {
        return new Builder(Target.parseAll(addresses));
    }

    /** Returns a handle for a group that the cluster's configuration defines. It does not contact the cluster. */
    public <V> Group<V> group(String name, Codec<V> codec) {
        GroupState state = groups.computeIfAbsent(Arguments.name("group name", name), GroupState::new);
        Objects.requireNonNull(codec, "codec");
        return new Group<>(new Handle<>(engine, state, codec, null, false, true, 0, readTimeout, writeTimeout));
    }

    /**
     * Waits until a member of the cluster is connected and has accepted the token.
     *
     * @throws GroupcacheException with the reason why none is, after the timeout
     */
    public void awaitReady(Duration timeout) {
        long nanos = Arguments.timeout(timeout);
        new Blocking(engine.threads(), true).call(false, executor -> {
            CallFuture<Void> future = new CallFuture<>(executor);
            future.after(engine.transport().awaitReady(nanos), failure -> {
                if (failure.isPresent()) {
                    throw Exceptions.of(failure.get(), null, false);
                }
                future.succeed(null);
            });
            return future;
        });
    }

    /** The statistics of the connections. {@link Group#stats} has those of calls. */
    public ClientStats stats() {
        return new Stats(engine.transport());
    }

    /**
     * Fails the calls in progress and all later ones. It waits up to the write timeout to repeat failed removals once
     * more, and up to a second to give back the leases of near caches.
     */
    @Override
    public void close() {
        engine.transport().close();
        engine.threads().close();
    }

    private record Stats(Transport transport) implements ClientStats {
        @Override
        public int connections() {
            return transport.connections();
        }

        @Override
        public long batches() {
            return transport.batches();
        }

        @Override
        public long retries() {
            return transport.retries();
        }

        @Override
        public long pendingRemovals() {
            return transport.pendingRemovals();
        }

        @Override
        public long lostRemovals() {
            return transport.lostRemovals();
        }
    }

    /** The configuration of a client. Invalid settings cause an {@link IllegalArgumentException}. */
    public static final class Builder {
        private final List<Target> targets;
        private String zone = Objects.requireNonNullElse(System.getenv("GROUPCACHE_ZONE"), "");
        private String token;
        private Path tokenFile;
        private long readTimeout = Duration.ofSeconds(5).toNanos();
        private long writeTimeout = Duration.ofSeconds(10).toNanos();
        private boolean repeatsFailedRemovals = true;
        private Executor executor;
        private boolean usesTls;
        private Path caCertificate;
        private TrustManager[] trustManagers;
        private KeyManager[] keyManagers;
        private String serverName;

        private Builder(List<Target> targets) {
            this.targets = targets;
            this.usesTls = targets.stream().anyMatch(Target::https);
        }

        /**
         * Sets the zone of this process, in which groups with a copy in each zone are then read. The default is the
         * environment variable GROUPCACHE_ZONE.
         */
        public Builder zone(String zone) {
            this.zone = Objects.requireNonNull(zone, "zone");
            return this;
        }

        /** Sets the bearer token. Without it or a token file, the environment variable GROUPCACHE_TOKEN is used. */
        public Builder token(String token) {
            this.token = Objects.requireNonNull(token, "token");
            return this;
        }

        /** Reads the bearer token from a file. A change takes effect within a few seconds. */
        public Builder tokenFile(Path file) {
            this.tokenFile = Objects.requireNonNull(file, "file");
            return this;
        }

        /** Limits a read, including its retry and its wait for a load. The default is 5 s. */
        public Builder readTimeout(Duration timeout) {
            this.readTimeout = Arguments.timeout(timeout);
            return this;
        }

        /** Limits a write. The default is 10 s, because writes can take 8 s while a node is down. */
        public Builder writeTimeout(Duration timeout) {
            this.writeTimeout = Arguments.timeout(timeout);
            return this;
        }

        /**
         * Sets whether the client repeats removals that have failed, and invalidates the keys of Sets that have, until
         * that succeeds. It does by default, for up to 10,000 keys and 1,000 tags or prefixes. The call still fails,
         * and a repeat never changes a key-value group.
         */
        public Builder repeatFailedRemovals(boolean isEnabled) {
            this.repeatsFailedRemovals = isEnabled;
            return this;
        }

        /**
         * Sets where getters that block run, for example on virtual threads. By default each has a platform thread,
         * from a pool without a limit. With a limit, getters that read the cache can wait for each other until they
         * time out.
         */
        public Builder executor(Executor executor) {
            this.executor = Objects.requireNonNull(executor, "executor");
            return this;
        }

        /** Enables TLS, with the JVM's trusted certificates. So does each of the following settings. */
        public Builder tls() {
            this.usesTls = true;
            return this;
        }

        /** Trusts only the certificates in this PEM file, which is read again for each connection. */
        public Builder caCertificate(Path file) {
            this.caCertificate = readable(file);
            return tls();
        }

        /** Replaces {@link #caCertificate}. */
        public Builder trustManagers(TrustManager... managers) {
            this.trustManagers = managers.clone();
            return tls();
        }

        /** Presents a certificate to a proxy that asks for one. Nodes do not. */
        public Builder keyManagers(KeyManager... managers) {
            this.keyManagers = managers.clone();
            return tls();
        }

        /** Sets the name that the nodes' certificate must have. The default is the host in the address. */
        public Builder serverName(String name) {
            this.serverName = Arguments.printable("server name", name);
            return tls();
        }

        /** Returns a client, which connects in the background. So an application can start while the cache is down. */
        public GroupcacheClient build() {
            Tls tls = new Tls(caCertificate, trustManagers, keyManagers, serverName);
            return build(GrpcLink.dialer(checkedZone(), usesTls ? tls : null));
        }

        GroupcacheClient build(Link.Dialer dialer) {
            Transport.Repeats repeats = new Transport.Repeats(repeatsFailedRemovals, writeTimeout);
            return new GroupcacheClient(this, new Transport(targets, checkedZone(), tokens(), dialer, repeats));
        }

        private String checkedZone() {
            return Arguments.printable("zone", zone.strip());
        }

        private Tokens tokens() {
            if (token != null && tokenFile != null) {
                throw new IllegalArgumentException("set either a token or a token file, not both");
            }
            if (tokenFile != null) {
                return Tokens.from(tokenFile);
            }
            return token == null ? Tokens.fromEnvironment(System.getenv()) : Tokens.fixed(token);
        }

        private static Path readable(Path file) {
            if (!Files.isReadable(file)) {
                throw new IllegalArgumentException("cannot read " + file);
            }
            return file;
        }
    }
}
