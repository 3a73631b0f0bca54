import com.google.gson.Gson;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.ByteString;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.grpc.CallOptions;
import io.grpc.ConnectivityState;
import io.grpc.EquivalentAddressGroup;
import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.Server;
import io.grpc.ServerServiceDefinition;
import io.grpc.StatusOr;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.IntBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.LocalTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;

/**
 * A test client and a test loader, with the libraries that applications in Java use.
 *
 * <pre>
 * Languages.java load-http ADDRESS    serves loads; closes idle connections
 * Languages.java load-grpc ADDRESS    serves loads; closes each connection after a second
 * Languages.java call-http ADDRESS    calls nodes until standard input ends, then prints how many calls failed
 * Languages.java call-grpc ADDRESSES  the same over gRPC, at all of the nodes: host:port,host:port
 * Languages.java measure-grpc ADDRESS is a client in `cargo xtask bench`, with the keys in the file ORDER
 * </pre>
 *
 * DESCRIPTORS is the path of the protocol's descriptors, SERVICE_CONFIG that of the documented service config.
 */
final class Languages {
    /** The age at which a loader closes a connection. */
    private static final Duration MAX_AGE = Duration.ofSeconds(1);

    /** The numbers of callers with short pauses, and of callers that leave their connections idle for up to 3 s. */
    private static final int BUSY = 8;

    private static final int IDLE = 8;
    private static final int KEYS = 900;
    private static final Duration DEADLINE = Duration.ofSeconds(5);

    private Languages() {}

    public static void main(String[] arguments) throws Exception {
        String address = arguments[1];
        switch (arguments[0]) {
            case "load-http" -> loadHttp(address);
            case "load-grpc" -> loadGrpc(address);
            case "call-http" -> callHttp(address);
            case "call-grpc" -> callGrpc(address);
            case "measure-grpc" -> measureGrpc(address);
            default -> throw new IllegalArgumentException("unknown role " + arguments[0]);
        }
    }

    private static void loadHttp(String address) throws IOException {
        // Without this option each answer waits for a TCP acknowledgement.
        System.setProperty("sun.net.httpserver.nodelay", "true");
        System.setProperty("sun.net.httpserver.idleInterval", "1");
        HttpServer server = HttpServer.create(parsed(address), 128);
        server.setExecutor(Executors.newFixedThreadPool(16));
        server.createContext("/", Languages::answer);
        server.start();
    }

    private static void answer(HttpExchange exchange) throws IOException {
        byte[] value = exchange.getRequestURI().getPath().substring(1).getBytes(StandardCharsets.UTF_8);
        exchange.sendResponseHeaders(200, value.length);
        exchange.getResponseBody().write(value);
        exchange.close();
    }

    private static void loadGrpc(String address) throws Exception {
        Messages messages = new Messages();
        Descriptor response = messages.find("groupcache.loader.v1.LoadResponse");
        MethodDescriptor<DynamicMessage, DynamicMessage> load =
                messages.method("groupcache.loader.v1.LoaderService/Load", "groupcache.loader.v1.Load");
        ServerServiceDefinition service = ServerServiceDefinition.builder("groupcache.loader.v1.LoaderService")
                .addMethod(load, ServerCalls.asyncUnaryCall((DynamicMessage request, StreamObserver<DynamicMessage> answer) -> {
                    Object key = request.getField(request.getDescriptorForType().findFieldByName("key"));
                    answer.onNext(DynamicMessage.newBuilder(response)
                            .setField(response.findFieldByName("value"), key)
                            .build());
                    answer.onCompleted();
                }))
                .build();
        Server server = NettyServerBuilder.forAddress(parsed(address))
                .maxConnectionAge(MAX_AGE.toMillis(), TimeUnit.MILLISECONDS)
                .addService(service)
                .build()
                .start();
        server.awaitTermination();
    }

    private static void callHttp(String address) throws Exception {
        HttpClient client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
        call(key -> {
            URI target = URI.create("http://" + address + "/v1/groups/counters/keys/" + key);
            HttpRequest request = HttpRequest.newBuilder(target).timeout(DEADLINE).build();
            HttpResponse<String> answer = client.send(request, HttpResponse.BodyHandlers.ofString());
            if (answer.statusCode() != 200) {
                throw new IOException(answer.statusCode() + ": " + answer.body());
            }
        });
    }

    private static void callGrpc(String addresses) throws Exception {
        BiFunction<String, String, ByteString> values = connectGrpc(addresses);
        call(key -> values.apply("counters", key));
    }

    /** Runs rounds of Gets: tests/bench/src/driver.rs describes the input and output. */
    private static void measureGrpc(String address) throws Exception {
        BiFunction<String, String, ByteString> values = connectGrpc(address);
        byte[] file = Files.readAllBytes(Path.of(System.getenv("ORDER")));
        IntBuffer order = ByteBuffer.wrap(file).order(ByteOrder.LITTLE_ENDIAN).asIntBuffer();
        ExecutorService threads = Executors.newCachedThreadPool();
        System.out.println("{}");
        for (Scanner input = new Scanner(System.in); input.hasNextInt(); ) {
            int callers = input.nextInt();
            long began = System.nanoTime();
            long end = began + TimeUnit.MILLISECONDS.toNanos(input.nextInt());
            double processor = processorSeconds();
            List<Callable<Integer>> work = new ArrayList<>();
            for (int caller = 0; caller < callers; caller++) {
                int first = order.limit() / callers * caller;
                work.add(() -> getInOrder(values, order, first, end));
            }
            int calls = 0;
            for (Future<Integer> done : threads.invokeAll(work)) {
                calls += done.get();
            }
            double seconds = (System.nanoTime() - began) / 1e9;
            Map<String, Number> round =
                    Map.of("operations", calls, "seconds", seconds, "processor", processorSeconds() - processor);
            System.out.println(new Gson().toJson(round));
        }
        threads.shutdown();
    }

    private static int getInOrder(BiFunction<String, String, ByteString> values, IntBuffer order, int first, long end) {
        int calls = 0;
        for (; System.nanoTime() < end; calls++) {
            int index = order.get((first + calls) % order.limit());
            String digits = Integer.toString(index);
            ByteString value = values.apply("bench", "user:" + "0".repeat(12 - digits.length()) + digits);
            if (value.asReadOnlyByteBuffer().order(ByteOrder.LITTLE_ENDIAN).getInt() != index) {
                throw new IllegalStateException("key " + index + " has a wrong value");
            }
        }
        return calls;
    }

    private static double processorSeconds() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos() / 1e9;
    }

    /** Returns a function that gets the value of a group and a key, with the documented service config. */
    private static BiFunction<String, String, ByteString> connectGrpc(String addresses) throws Exception {
        Messages messages = new Messages();
        Descriptor request = messages.find("groupcache.v1.GetRequest");
        MethodDescriptor<DynamicMessage, DynamicMessage> get =
                messages.method("groupcache.v1.CacheService/Get", "groupcache.v1.Get");
        NameResolverRegistry.getDefaultRegistry().register(new Nodes(addresses));
        Map<String, ?> config =
                new Gson().<Map<String, ?>>fromJson(Files.readString(Path.of(System.getenv("SERVICE_CONFIG"))), Map.class);
        ManagedChannel channel = NettyChannelBuilder.forTarget("nodes:///all")
                .defaultServiceConfig(config)
                .usePlaintext()
                .build();
        // On a busy machine, loading the classes for the first connection takes longer than a call may.
        for (ConnectivityState state; (state = channel.getState(true)) != ConnectivityState.READY; ) {
            CountDownLatch changed = new CountDownLatch(1);
            channel.notifyWhenStateChanged(state, changed::countDown);
            changed.await();
        }
        return (group, key) -> {
            DynamicMessage message = DynamicMessage.newBuilder(request)
                    .setField(request.findFieldByName("group"), group)
                    .setField(request.findFieldByName("key"), ByteString.copyFromUtf8(key))
                    .build();
            CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(DEADLINE.toMillis(), TimeUnit.MILLISECONDS);
            DynamicMessage answer = ClientCalls.blockingUnaryCall(channel, get, options, message);
            FieldDescriptor value = answer.getDescriptorForType().findFieldByName("value");
            if (!answer.hasField(value)) {
                throw new IllegalStateException("no value for " + key);
            }
            return (ByteString) answer.getField(value);
        };
    }

    /** A call that gets a key. */
    private interface Get {
        void get(String key) throws Exception;
    }

    /** Gets keys until standard input ends, and prints the numbers of calls and failures. */
    private static void call(Get get) throws Exception {
        CountDownLatch stop = new CountDownLatch(1);
        List<String> errors = new ArrayList<>();
        int[] calls = {0};
        List<Thread> callers = new ArrayList<>();
        for (int caller = 0; caller < BUSY + IDLE; caller++) {
            boolean busy = caller < BUSY;
            callers.add(new Thread(() -> {
                ThreadLocalRandom random = ThreadLocalRandom.current();
                while (!isStopped(stop, busy ? 10 : random.nextInt(3000))) {
                    String failure = null;
                    try {
                        get.get("key-" + random.nextInt(KEYS));
                    } catch (Exception error) {
                        failure = LocalTime.now() + " " + error;
                    }
                    synchronized (errors) {
                        calls[0]++;
                        if (failure != null) {
                            errors.add(failure);
                        }
                    }
                }
            }));
        }
        callers.forEach(Thread::start);
        // The scenario waits for this line.
        System.err.println("calling");
        try (InputStream input = System.in) {
            input.readAllBytes();
        }
        stop.countDown();
        for (Thread caller : callers) {
            caller.join();
        }
        List<String> first = errors.subList(0, Math.min(5, errors.size()));
        System.out.println(new Gson().toJson(Map.of("calls", calls[0], "failed", errors.size(), "why", first)));
    }

    private static boolean isStopped(CountDownLatch stop, int millis) {
        try {
            return stop.await(millis, TimeUnit.MILLISECONDS);
        } catch (InterruptedException interrupted) {
            return true;
        }
    }

    private static InetSocketAddress parsed(String address) {
        String[] parts = address.split(":");
        return new InetSocketAddress(parts[0], Integer.parseInt(parts[1]));
    }

    /** Messages by name, from the protocol's descriptors: no code is generated. */
    private static final class Messages {
        private final Map<String, FileDescriptor> files = new HashMap<>();

        Messages() throws Exception {
            byte[] bytes = Files.readAllBytes(Path.of(System.getenv("DESCRIPTORS")));
            for (var file : FileDescriptorSet.parseFrom(bytes).getFileList()) {
                FileDescriptor[] imports =
                        file.getDependencyList().stream().map(files::get).toArray(FileDescriptor[]::new);
                files.put(file.getName(), FileDescriptor.buildFrom(file, imports));
            }
        }

        Descriptor find(String name) {
            return files.values().stream()
                    .flatMap(file -> file.getMessageTypes().stream())
                    .filter(message -> message.getFullName().equals(name))
                    .findFirst()
                    .orElseThrow();
        }

        /** A method whose messages are named NAMERequest and NAMEResponse. */
        MethodDescriptor<DynamicMessage, DynamicMessage> method(String path, String name) {
            return MethodDescriptor.<DynamicMessage, DynamicMessage>newBuilder()
                    .setType(MethodDescriptor.MethodType.UNARY)
                    .setFullMethodName(path)
                    .setRequestMarshaller(marshaller(name + "Request"))
                    .setResponseMarshaller(marshaller(name + "Response"))
                    .build();
        }

        private MethodDescriptor.Marshaller<DynamicMessage> marshaller(String name) {
            return ProtoUtils.marshaller(DynamicMessage.getDefaultInstance(find(name)));
        }
    }

    /** Resolves to all nodes, like the name of a headless Service. */
    private static final class Nodes extends NameResolverProvider {
        private final List<EquivalentAddressGroup> addresses;

        Nodes(String addresses) {
            this.addresses = Arrays.stream(addresses.split(","))
                    .map(address -> new EquivalentAddressGroup(parsed(address)))
                    .toList();
        }

        @Override
        protected boolean isAvailable() {
            return true;
        }

        @Override
        protected int priority() {
            return 5;
        }

        @Override
        public String getDefaultScheme() {
            return "nodes";
        }

        @Override
        public NameResolver newNameResolver(URI target, NameResolver.Args arguments) {
            return new NameResolver() {
                @Override
                public String getServiceAuthority() {
                    return "nodes";
                }

                @Override
                public void start(Listener2 listener) {
                    listener.onResult(ResolutionResult.newBuilder()
                            .setAddressesOrError(StatusOr.fromValue(addresses))
                            .build());
                }

                @Override
                public void shutdown() {}
            };
        }
    }
}
