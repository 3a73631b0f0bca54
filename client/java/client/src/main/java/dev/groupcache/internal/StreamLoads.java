// Starts the loads that a node asks for on one stream, and queues their results.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache.NoArguments;
import groupcache.v1.Session.GetterRequest;
import groupcache.v1.Session.GetterResult;
import groupcache.v1.Session.LoadAttempt;
import groupcache.v1.Session.SessionRequest;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.concurrent.Future;

final class StreamLoads {
    // Large values are sent in parts, so that calls and acknowledgements can pass them.
    private static final int PART_BYTES = 64 << 10;

    private final Loop loop;
    private final BodyLimit bodyLimit;
    private final Runnable wakeSender;
    private final Map<Long, Running> running = new HashMap<>();
    private final Deque<GetterResult> small = new ArrayDeque<>();
    private final Deque<GetterResult> large = new ArrayDeque<>();

    StreamLoads(Loop loop, BodyLimit bodyLimit, Runnable wakeSender) {
        this.loop = loop;
        this.bodyLimit = bodyLimit;
        this.wakeSender = wakeSender;
    }

    /** Declines the request if {@code call} is null. */
    void start(GetterRequest request, StreamCall call) {
        List<Attempt> attempts = new ArrayList<>();
        for (LoadAttempt wanted : request.getAttemptsList()) {
            int position = call == null || call.read.loader == null ? -1 : call.positionOf(wanted.getKey());
            if (position < 0) {
                sendDeclined(wanted.getId());
                continue;
            }
            Running load = new Running(request, wanted, call, position);
            running.put(wanted.getId(), load);
            attempts.add(load.attempt);
        }
        if (!attempts.isEmpty()) {
            call.read.loader.start(attempts);
        }
    }

    void cancel(long id) {
        Running load = running.get(id);
        if (load != null) {
            load.end();
        }
    }

    void cancelAll() {
        List.copyOf(running.values()).forEach(Running::end);
    }

    /** The node has memory for an announced value. */
    void sendAnnounced(long id) {
        Running load = running.get(id);
        if (load == null || load.announced == null) {
            // This frees that memory.
            sendDeclined(id);
        } else {
            enqueue(id, load.announced.toBuilder());
        }
        cancel(id);
    }

    boolean hasResults() {
        return !small.isEmpty() || !large.isEmpty();
    }

    boolean isIdle() {
        return running.isEmpty() && !hasResults();
    }

    /** Moves results into a request, until they take this many bytes. */
    void fill(SessionRequest.Builder request, int fullBytes) {
        int bytes = 0;
        while (hasResults() && bytes < fullBytes) {
            GetterResult result = small.isEmpty() ? nextPart() : small.remove();
            request.addResults(result);
            bytes += result.getSerializedSize();
        }
    }

    /** One value after the other: the node holds all incomplete ones in memory, and fails those that do not fit. */
    private GetterResult nextPart() {
        GetterResult result = large.remove();
        ByteString value = result.getValue();
        if (value.size() <= PART_BYTES) {
            return result;
        }
        large.addFirst(result.toBuilder().setValue(value.substring(PART_BYTES)).build());
        return GetterResult.newBuilder()
                .setAttemptId(result.getAttemptId())
                .setPart(value.substring(0, PART_BYTES))
                .build();
    }

    private void sendDeclined(long id) {
        enqueue(id, GetterResult.newBuilder().setDeclined(NoArguments.getDefaultInstance()));
    }

    private void enqueue(long id, GetterResult.Builder result) {
        Deque<GetterResult> queue = result.getValue().size() > PART_BYTES ? large : small;
        queue.add(result.setAttemptId(id).build());
        wakeSender.run();
    }

    /** An attempt that the node still waits for. It outlasts its call. */
    private final class Running implements Attempt.Receiver {
        private final long id;
        private final StreamCall call;
        private final int position;
        private final long announceAboveBytes;
        private final Attempt attempt;
        private final Future<?> timer;
        private GetterResult announced;

        Running(GetterRequest request, LoadAttempt wanted, StreamCall call, int position) {
            this.id = wanted.getId();
            this.call = call;
            this.position = position;
            this.announceAboveBytes = Integer.toUnsignedLong(request.getAnnounceAboveBytes());
            OptionalLong maxViewAge =
                    wanted.hasMaxViewAgeMs() ? OptionalLong.of(wanted.getMaxViewAgeMs()) : OptionalLong.empty();
            this.attempt = new Attempt(call.read, call.indexAt(position), maxViewAge, this);
            this.timer = loop.after(Loop.millis(request.getTimeoutMs()), this::end);
        }

        @Override
        public void share(GetterResult result) {
            if (!running.containsKey(id)) {
                return;
            }
            call.recordLoaded(position, result);
            int size = result.getValue().size();
            if (!bodyLimit.allows(size)) {
                call.read.deliver(call.indexAt(position), Outcome.of(result, Outcome.Origin.LOAD));
                decline();
            } else if (announceAboveBytes > 0 && size > announceAboveBytes) {
                announced = result;
                enqueue(id, GetterResult.newBuilder().setAnnouncedBytes(size));
            } else {
                enqueue(id, result.toBuilder());
                end();
            }
        }

        @Override
        public void decline() {
            if (running.containsKey(id)) {
                sendDeclined(id);
                end();
            }
        }

        @Override
        public boolean isDirect() {
            return false;
        }

        void end() {
            running.remove(id);
            attempt.expire();
            Loop.cancel(timer);
            // A retired connection may have waited only for this.
            wakeSender.run();
        }
    }
}
