// Nodes whose messages a test writes, for the orders of events that real ones cannot be made to produce.
package dev.groupcache;

import static dev.groupcache.Calls.next;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import dev.groupcache.internal.Address;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Link;
import dev.groupcache.internal.Loop;
import dev.groupcache.internal.Method;
import groupcache.v1.Cache;
import groupcache.v1.Cache.BatchAnswer;
import groupcache.v1.Cache.BatchCall;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.NodeTime;
import groupcache.v1.Cache.Owners;
import groupcache.v1.Cache.RemoveManyResponse;
import groupcache.v1.Cache.RemoveResponse;
import groupcache.v1.Cache.SetResponse;
import groupcache.v1.Cache.StreamRequest;
import groupcache.v1.Cache.StreamResponse;
import groupcache.v1.Lending.LeaseRequest;
import groupcache.v1.Lending.LeaseResponse;
import groupcache.v1.Lending.Renewal;
import groupcache.v1.Session.GetterResult;
import groupcache.v1.Session.SessionCalls;
import groupcache.v1.Session.SessionRequest;
import groupcache.v1.Session.SessionResponse;
import io.grpc.Status.Code;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/** By themselves they only send the owners, and answer probes and heartbeats. Port 1 is the node "cache-0". */
final class ScriptedNodes implements Link.Dialer {
    static final Failure BROKEN = new Failure(Code.UNAVAILABLE, "", "the connection broke", 0, Failure.Stage.SENT);

    final BlockingQueue<Read> reads = new LinkedBlockingQueue<>();
    // The unary calls, and those on the streams for writes.
    final BlockingQueue<Call> calls = new LinkedBlockingQueue<>();
    final BlockingQueue<WriteStream> writeStreams = new LinkedBlockingQueue<>();
    final BlockingQueue<GetterResult> results = new LinkedBlockingQueue<>();
    final BlockingQueue<LeaseRequest> leaseRequests = new LinkedBlockingQueue<>();
    volatile Owners owners = Owners.getDefaultInstance();
    volatile String leaseId = "first";

    record Read(Node node, SessionCalls options, BatchCall call) {
        SessionResponse.Builder answerWith(String value) {
            GetResponse.Builder get = GetResponse.newBuilder().setValue(ByteString.copyFromUtf8(value));
            return SessionResponse.newBuilder()
                    .addAnswers(BatchAnswer.newBuilder().setId(call.getId()).setGet(get));
        }

        void answer(String value) {
            node.respond(answerWith(value));
        }
    }

    /** {@code stream} is null for a unary call. */
    record Call(Node node, WriteStream stream, MessageLite request, long arrived, Consumer<Link.Reply> callback) {
        void reply(MessageLite.Builder response) {
            node.loop.post(() -> callback.accept(new Link.Reply(response.build(), null)));
        }

        void fail(Failure failure) {
            node.loop.post(() -> callback.accept(new Link.Reply(null, failure)));
        }
    }

    @Override
    public Link dial(Loop loop, Address address, String token) {
        return new Node(loop, address.target().port());
    }

    Read nextRead() {
        return next(reads);
    }

    Call nextCall() {
        return next(calls);
    }

    /** A call that fails without a reason ends the stream. */
    final class WriteStream implements Link.Writes {
        final CompletableFuture<Void> halfClosed = new CompletableFuture<>();

        private final Node node;
        private final Link.WritesListener listener;

        private WriteStream(Node node, Link.WritesListener listener) {
            this.node = node;
            this.listener = listener;
        }

        void accept() {
            node.loop.post(listener::onAccepted);
        }

        void end(Failure failure, boolean wasReset) {
            node.loop.post(() -> listener.onEnd(failure, wasReset));
        }

        @Override
        public void send(StreamRequest call) {
            MessageLite request =
                    switch (call.getCallCase()) {
                        case SET -> call.getSet();
                        case REMOVE -> call.getRemove();
                        default -> call.getRemoveMany();
                    };
            calls.add(new Call(node, this, request, System.nanoTime(), reply -> answer(call.getId(), reply)));
        }

        @Override
        public void halfClose() {
            halfClosed.complete(null);
        }

        @Override
        public void cancel() {
            end(Failure.CLOSED, false);
        }

        private void answer(long id, Link.Reply reply) {
            StreamResponse.Builder response = StreamResponse.newBuilder().setId(id);
            if (reply.response() instanceof SetResponse set) {
                response.setSet(set);
            } else if (reply.response() instanceof RemoveResponse remove) {
                response.setRemove(remove);
            } else if (reply.response() instanceof RemoveManyResponse many) {
                response.setRemoveMany(many);
            } else if (reply.failure().reason().isEmpty()) {
                listener.onEnd(reply.failure(), false);
                return;
            } else {
                response.setFailure(Cache.Failure.newBuilder()
                        .setCode(reply.failure().code().value())
                        .setReason(reply.failure().reason()));
            }
            listener.onResponse(response.build());
        }
    }

    final class Node implements Link {
        final int number;
        final CompletableFuture<Void> closed = new CompletableFuture<>();

        private final Loop loop;
        private Listener listener;
        private boolean hasNamedLease;

        private Node(Loop loop, int port) {
            this.loop = loop;
            this.number = port - 1;
        }

        void respond(SessionResponse.Builder response) {
            loop.post(() -> listener.onResponse(response.build()));
        }

        /** Keeps the client's I/O thread busy while the task runs. */
        void pause(Runnable task) {
            CompletableFuture<Void> done = new CompletableFuture<>();
            loop.post(done::join);
            task.run();
            done.complete(null);
        }

        void cut() {
            loop.post(() -> listener.onEnd(BROKEN, false));
        }

        @Override
        public void open(Listener streamListener) {
            listener = streamListener;
            Owners.Builder first = owners.toBuilder().setNode("cache-" + number);
            first.setTime(NodeTime.newBuilder().setProcess(number));
            respond(SessionResponse.newBuilder().setOwners(first));
        }

        @Override
        public boolean isReady() {
            return true;
        }

        @Override
        public void send(SessionRequest request) {
            respond(request.getLease().getHeartbeat() ? renewal() : SessionResponse.newBuilder());
            if (request.hasLease()) {
                leaseRequests.add(request.getLease());
            }
            results.addAll(request.getResultsList());
            for (SessionCalls group : request.getGroupsList()) {
                group.getCallsList().stream()
                        .filter(call -> call.getId() != 0)
                        .forEach(call -> reads.add(new Read(this, group, call)));
            }
        }

        @Override
        public void halfClose() {
            cut();
        }

        @Override
        public Runnable call(Method method, MessageLite request, long timeout, Consumer<Reply> callback) {
            Call call = new Call(this, null, request, System.nanoTime(), callback);
            if (method == Method.HEALTH) {
                call.reply(method.emptyResponse().toBuilder());
            } else {
                calls.add(call);
            }
            return () -> call.fail(Failure.CLOSED);
        }

        @Override
        public Writes openWrites(WritesListener writesListener) {
            WriteStream stream = new WriteStream(this, writesListener);
            writeStreams.add(stream);
            return stream;
        }

        @Override
        public void close() {
            closed.complete(null);
            cut();
        }

        /** The lease outlasts any test. */
        private SessionResponse.Builder renewal() {
            LeaseResponse.Builder lease = LeaseResponse.newBuilder()
                    .setRenewal(Renewal.newBuilder().setLeaseMs(3_600_000).setNextHeartbeatMs(300))
                    .setLeaseId(ByteString.copyFromUtf8(hasNamedLease ? "" : leaseId));
            hasNamedLease = true;
            return SessionResponse.newBuilder().setLease(lease);
        }
    }
}
