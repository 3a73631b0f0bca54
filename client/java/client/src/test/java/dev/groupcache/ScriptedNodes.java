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
import groupcache.v1.Cache.BatchAnswer;
import groupcache.v1.Cache.BatchCall;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.NodeTime;
import groupcache.v1.Cache.Owners;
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
    final BlockingQueue<Unary> unaryCalls = new LinkedBlockingQueue<>();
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

    record Unary(Node node, Method method, MessageLite request, long arrived, Consumer<Link.Reply> callback) {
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

    Unary nextUnary() {
        return next(unaryCalls);
    }

    final class Node implements Link {
        final int number;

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
            Unary call = new Unary(this, method, request, System.nanoTime(), callback);
            if (method == Method.HEALTH) {
                call.reply(method.emptyResponse().toBuilder());
            } else {
                unaryCalls.add(call);
            }
            return () -> call.fail(Failure.CLOSED);
        }

        @Override
        public void close() {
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
