// A link over one gRPC channel.
package dev.groupcache.internal;

import com.google.protobuf.MessageLite;
import groupcache.v1.Cache.StreamRequest;
import groupcache.v1.Cache.StreamResponse;
import groupcache.v1.Session.SessionRequest;
import groupcache.v1.Session.SessionResponse;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.ConnectivityState;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import io.grpc.netty.NettyChannelBuilder;
import io.netty.channel.socket.nio.NioSocketChannel;
import io.netty.util.NetUtil;
import java.io.IOException;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.net.NoRouteToHostException;
import java.util.EnumMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** A link to a real node. */
public final class GrpcLink implements Link {
    // Eight times the largest value that a group can allow.
    private static final int MAX_RESPONSE_BYTES = 64 << 20;
    // With a dynamic window, gRPC would send a ping for nearly every response to estimate the bandwidth.
    private static final int WINDOW_BYTES = 4 << 20;

    private static final Metadata.Key<String> AUTHORIZATION =
            Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    private static final Metadata.Key<String> ZONE =
            Metadata.Key.of("groupcache-zone", Metadata.ASCII_STRING_MARSHALLER);
    private static final MethodDescriptor<MessageLite, MessageLite> SESSION = Marshaller.describe(
            MethodType.BIDI_STREAMING,
            Method.inPackage("SessionService/Session"),
            SessionResponse.getDefaultInstance());
    private static final MethodDescriptor<MessageLite, MessageLite> WRITES = Marshaller.describe(
            MethodType.BIDI_STREAMING, Method.inPackage("CacheService/Stream"), StreamResponse.getDefaultInstance());
    private static final Map<Method, MethodDescriptor<MessageLite, MessageLite>> UNARY = describeUnaryMethods();

    private final Address address;
    private final String token;
    private final String zone;
    private final boolean isSecure;
    private final ManagedChannel channel;
    private ClientCall<MessageLite, MessageLite> stream;

    private GrpcLink(Loop loop, Address address, String token, String zone, Tls tls) throws IOException {
        this.address = address;
        this.token = token;
        this.zone = zone;
        this.isSecure = tls != null;
        ChannelCredentials credentials = isSecure ? tls.credentials() : InsecureChannelCredentials.create();
        this.channel = NettyChannelBuilder.forAddress(
                        new InetSocketAddress(address.ip(), address.target().port()), credentials)
                .overrideAuthority(authority(address.target(), tls))
                .eventLoopGroup(loop.netty())
                .channelType(NioSocketChannel.class)
                .executor(loop::post)
                .flowControlWindow(WINDOW_BYTES)
                .maxInboundMessageSize(MAX_RESPONSE_BYTES)
                .build();
    }

    /** {@code tls} is null for plain text. */
    public static Dialer dialer(String zone, Tls tls) {
        return (loop, address, token) -> new GrpcLink(loop, address, token, zone, tls);
    }

    @Override
    public void open(Listener listener) {
        Metadata headers = headers();
        if (!zone.isEmpty()) {
            headers.put(ZONE, zone);
        }
        stream = channel.newCall(SESSION, CallOptions.DEFAULT);
        stream.start(new StreamListener(listener), headers);
        stream.request(Integer.MAX_VALUE);
    }

    @Override
    public boolean isReady() {
        return stream.isReady();
    }

    @Override
    public void send(SessionRequest request) {
        stream.sendMessage(request);
    }

    @Override
    public void halfClose() {
        stream.halfClose();
    }

    @Override
    public Runnable call(Method method, MessageLite request, long timeout, Consumer<Reply> callback) {
        Tracer tracer = new Tracer();
        CallOptions options = CallOptions.DEFAULT
                .withDeadlineAfter(timeout, TimeUnit.NANOSECONDS)
                .withStreamTracerFactory(tracer);
        ClientCall<MessageLite, MessageLite> call = channel.newCall(UNARY.get(method), options);
        call.start(new UnaryListener(callback, tracer), headers());
        call.request(1);
        call.sendMessage(request);
        call.halfClose();
        return () -> call.cancel("the caller has left", null);
    }

    @Override
    public Writes openWrites(WritesListener listener) {
        ClientCall<MessageLite, MessageLite> call = channel.newCall(WRITES, CallOptions.DEFAULT);
        WritesCall writes = new WritesCall(call, listener);
        call.start(writes, headers());
        call.request(Integer.MAX_VALUE);
        return writes;
    }

    @Override
    public void close() {
        channel.shutdownNow();
    }

    private Metadata headers() {
        Metadata headers = new Metadata();
        if (!token.isEmpty()) {
            headers.put(AUTHORIZATION, "Bearer " + token);
        }
        return headers;
    }

    private static boolean wasReset(Failure failure) {
        return failure.message().contains("RST_STREAM");
    }

    /** The name by which proxies route, and which the certificate must have. */
    private static String authority(Target target, Tls tls) {
        String host = tls == null || tls.serverName() == null ? target.host() : tls.serverName();
        String name = NetUtil.isValidIpV6Address(host) ? "[" + host + "]" : host;
        int schemePort = tls == null ? 80 : 443;
        return target.port() == schemePort ? name : name + ":" + target.port();
    }

    private static Map<Method, MethodDescriptor<MessageLite, MessageLite>> describeUnaryMethods() {
        Map<Method, MethodDescriptor<MessageLite, MessageLite>> methods = new EnumMap<>(Method.class);
        for (Method method : Method.values()) {
            methods.put(method, Marshaller.describe(MethodType.UNARY, method.path(), method.emptyResponse()));
        }
        return methods;
    }

    /** Tells whether a call has reached a connection. gRPC repeats a call only if the node has not started it. */
    private static final class Tracer extends ClientStreamTracer.Factory {
        private volatile boolean lastTryWasSent;

        @Override
        public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo info, Metadata headers) {
            lastTryWasSent = false;
            return new ClientStreamTracer() {
                @Override
                public void streamCreated(Attributes transport, Metadata sentHeaders) {
                    lastTryWasSent = true;
                }
            };
        }
    }

    private final class StreamListener extends ClientCall.Listener<MessageLite> {
        private final Listener listener;
        private boolean hasResponded;

        StreamListener(Listener listener) {
            this.listener = listener;
        }

        @Override
        public void onMessage(MessageLite message) {
            if (!hasResponded) {
                hasResponded = true;
                // gRPC lets streams continue after a GOAWAY, and only changes the state of their channel.
                channel.notifyWhenStateChanged(ConnectivityState.READY, listener::onGoAway);
            }
            listener.onResponse((SessionResponse) message);
        }

        @Override
        public void onReady() {
            listener.onReady();
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            Failure failure = Statuses.failureOf(address, status, trailers);
            boolean wasAccepted = !(status.getCause() instanceof ConnectException
                    || status.getCause() instanceof NoRouteToHostException);
            if (wasAccepted && !hasResponded && !isSecure && failure.mayBeOnItsWay()) {
                failure = failure.withHint("is this the data port, and does it require TLS?");
            }
            listener.onEnd(failure, wasReset(failure));
        }
    }

    private final class WritesCall extends ClientCall.Listener<MessageLite> implements Writes {
        private final ClientCall<MessageLite, MessageLite> call;
        private final WritesListener listener;

        WritesCall(ClientCall<MessageLite, MessageLite> call, WritesListener listener) {
            this.call = call;
            this.listener = listener;
        }

        @Override
        public void send(StreamRequest request) {
            call.sendMessage(request);
        }

        @Override
        public void halfClose() {
            call.halfClose();
        }

        @Override
        public void cancel() {
            call.cancel("the node does not answer", null);
        }

        @Override
        public void onHeaders(Metadata headers) {
            listener.onAccepted();
        }

        @Override
        public void onMessage(MessageLite message) {
            listener.onResponse((StreamResponse) message);
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            Failure failure = Statuses.failureOf(address, status, trailers);
            listener.onEnd(failure, wasReset(failure));
        }
    }

    private final class UnaryListener extends ClientCall.Listener<MessageLite> {
        private final Consumer<Reply> callback;
        private final Tracer tracer;
        private MessageLite response;

        UnaryListener(Consumer<Reply> callback, Tracer tracer) {
            this.callback = callback;
            this.tracer = tracer;
        }

        @Override
        public void onMessage(MessageLite message) {
            response = message;
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            if (status.isOk() && response != null) {
                callback.accept(new Reply(response, null));
                return;
            }
            Failure failure = Statuses.failureOf(address, status, trailers);
            // gRPC has the HTTP/2 error code only in its message.
            boolean wasRefused = failure.reason().isEmpty() && failure.message().contains("REFUSED_STREAM");
            boolean isUnsent = wasRefused || !tracer.lastTryWasSent;
            callback.accept(new Reply(null, isUnsent ? failure.at(Failure.Stage.UNSENT) : failure));
        }
    }
}
