// The fake's side of one connection.
package dev.groupcache.internal.fake;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Link;
import dev.groupcache.internal.Loop;
import dev.groupcache.internal.Method;
import groupcache.v1.Cache;
import groupcache.v1.Cache.BatchAnswer;
import groupcache.v1.Cache.BatchCall;
import groupcache.v1.Cache.GetManyResponse;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.KeyResult;
import groupcache.v1.Cache.Owners;
import groupcache.v1.Lending.LeaseResponse;
import groupcache.v1.Lending.Renewal;
import groupcache.v1.Session.GetterRequest;
import groupcache.v1.Session.GetterResult;
import groupcache.v1.Session.LoadAttempt;
import groupcache.v1.Session.SessionCalls;
import groupcache.v1.Session.SessionRequest;
import groupcache.v1.Session.SessionResponse;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

final class FakeLink implements Link {
    private static final long LOAD_TIMEOUT_MILLIS = TimeUnit.DAYS.toMillis(1);
    private static final int HEARTBEAT_MILLIS = 1000;

    private final FakeNode node;
    private final Loop loop;
    private final Map<Long, Call> calls = new HashMap<>();
    private final Map<Long, FakeLoad> attempts = new HashMap<>();
    private final Map<Long, ByteString> parts = new HashMap<>();
    private Listener listener;
    private long lastAttempt;

    FakeLink(FakeNode node, Loop loop) {
        this.node = node;
        this.loop = loop;
    }

    @Override
    public void open(Listener streamListener) {
        listener = streamListener;
        // Clients repeat failed removals only to a node that tells its time.
        Owners.Builder owners = Owners.newBuilder().setNode("fake").setTime(Cache.NodeTime.getDefaultInstance());
        respond(SessionResponse.newBuilder().setOwners(owners.setStreamsWrites(true)));
    }

    @Override
    public boolean isReady() {
        return true;
    }

    @Override
    public void send(SessionRequest request) {
        if (request.getLease().getHeartbeat()) {
            Renewal.Builder refusal = Renewal.newBuilder().setNextHeartbeatMs(HEARTBEAT_MILLIS);
            respond(SessionResponse.newBuilder()
                    .setLease(LeaseResponse.newBuilder().setRenewal(refusal)));
        }
        node.runLocked(() -> {
            request.getResultsList().forEach(this::finishAttempt);
            request.getCanceledList().forEach(calls::remove);
            for (SessionCalls group : request.getGroupsList()) {
                group.getCallsList().forEach(call -> start(group, call));
            }
        });
    }

    @Override
    public void halfClose() {
        close();
    }

    @Override
    public Runnable call(Method method, MessageLite request, long timeout, Consumer<Reply> callback) {
        Reply reply = node.isAvailable()
                ? node.locked(() -> FakeUnaryCalls.serve(node, method, request))
                : new Reply(null, Failure.of(FakeNode.NOT_READY));
        loop.post(() -> callback.accept(reply));
        return () -> {};
    }

    @Override
    public Writes openWrites(WritesListener writesListener) {
        loop.post(writesListener::onAccepted);
        return new FakeWrites(node, loop, writesListener);
    }

    @Override
    public void close() {
        node.runLocked(() -> {
            calls.clear();
            List<FakeLoad> abandoned = List.copyOf(attempts.values());
            attempts.clear();
            abandoned.forEach(FakeLoad::askNext);
        });
        loop.post(() -> listener.onEnd(Failure.CLOSED, false));
    }

    private void start(SessionCalls options, BatchCall request) {
        if (!node.isAvailable()) {
            answer(BatchAnswer.newBuilder().setId(request.getId()).setFailure(FakeNode.NOT_READY));
            return;
        }
        List<ByteString> keys =
                request.hasKey() ? List.of(request.getKey()) : request.getKeys().getKeysList();
        Call call = new Call(request.getId(), keys.size());
        calls.put(call.id, call);
        FakeGroup group = node.group(options.getGroup());
        for (int i = 0; i < keys.size(); i++) {
            int position = i;
            GetResponse cached = group.get(keys.get(position));
            if (cached == null) {
                FakeLoad.Caller getter = options.getHasGetter() ? call : null;
                group.loadOf(keys.get(position)).join(result -> call.set(position, result), getter);
            } else {
                call.set(position, KeyResult.newBuilder().setResponse(cached).build());
            }
        }
        call.isStarting = false;
        call.flush();
    }

    private void finishAttempt(GetterResult result) {
        long id = result.getAttemptId();
        if (result.hasPart()) {
            parts.merge(id, result.getPart(), ByteString::concat);
            return;
        }
        ByteString start = parts.remove(id);
        FakeLoad load = attempts.remove(id);
        if (load == null) {
            return;
        }
        if (result.hasDeclined()) {
            load.askNext();
        } else if (start == null) {
            load.finish(result);
        } else {
            load.finish(
                    result.toBuilder().setValue(start.concat(result.getValue())).build());
        }
    }

    private void answer(BatchAnswer.Builder answer) {
        respond(SessionResponse.newBuilder().addAnswers(answer));
    }

    private void respond(SessionResponse.Builder response) {
        SessionResponse built = response.build();
        loop.post(() -> listener.onResponse(built));
    }

    private final class Call implements FakeLoad.Caller {
        private final long id;
        private final KeyResult[] results;
        // Keys that miss together go into one request.
        private final GetterRequest.Builder wanted;
        private boolean isStarting = true;
        private int missing;

        Call(long id, int keys) {
            this.id = id;
            this.results = new KeyResult[keys];
            this.missing = keys;
            this.wanted = GetterRequest.newBuilder().setCallId(id).setTimeoutMs(LOAD_TIMEOUT_MILLIS);
        }

        @Override
        public boolean ask(FakeLoad load, ByteString key, long maxViewAgeMillis) {
            if (!calls.containsKey(id)) {
                return false;
            }
            lastAttempt++;
            attempts.put(lastAttempt, load);
            wanted.addAttempts(
                    LoadAttempt.newBuilder().setId(lastAttempt).setKey(key).setMaxViewAgeMs(maxViewAgeMillis));
            flush();
            return true;
        }

        void set(int position, KeyResult result) {
            results[position] = result;
            missing--;
            flush();
        }

        void flush() {
            if (isStarting) {
                return;
            }
            if (wanted.getAttemptsCount() > 0) {
                respond(SessionResponse.newBuilder().addLoads(wanted));
                wanted.clearAttempts();
            }
            if (missing == 0 && calls.remove(id) != null) {
                GetManyResponse.Builder all = GetManyResponse.newBuilder().addAllResults(Arrays.asList(results));
                answer(BatchAnswer.newBuilder().setId(id).setGetMany(all));
            }
        }
    }
}
