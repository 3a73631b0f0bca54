// A Get or GetMany on a stream, and the assembly of its answers.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import dev.groupcache.internal.near.Lease;
import dev.groupcache.internal.near.Moment;
import groupcache.v1.Cache.BatchAnswer;
import groupcache.v1.Cache.BatchCall;
import groupcache.v1.Cache.KeyResult;
import groupcache.v1.Cache.Keys;
import groupcache.v1.Lending.Loan;
import groupcache.v1.Session.GetterResult;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;

/** One try of some keys of a read. A position is a place among these keys, and an index one among those of the read. */
final class StreamCall {
    final Read read;
    final boolean borrows;
    long id;
    // Null while it is queued.
    Moment sent;

    private final List<Integer> indexes;
    private final List<ByteString> keys;
    private final Consumer<List<Outcome>> callback;
    private final List<Outcome> outcomes;
    private final List<Loan> loans = new ArrayList<>();
    // By position: what the read's own getter has returned.
    private final Map<Integer, GetterResult> loaded = new HashMap<>();
    // The start of the next value.
    private ByteString parts = ByteString.EMPTY;

    /** The callback gets an outcome for each index, unless the call is withdrawn. */
    StreamCall(Read read, List<Integer> indexes, Consumer<List<Outcome>> callback) {
        this.read = read;
        this.indexes = indexes;
        this.callback = callback;
        this.outcomes = new ArrayList<>(indexes.size());
        this.keys = new ArrayList<>(indexes.size());
        for (int index : indexes) {
            keys.add(ByteString.copyFromUtf8(read.keys.get(index)));
        }
        this.borrows = read.query.near() != null
                && (indexes.size() > 1 || read.query.near().wants(read.keys.get(indexes.get(0))));
    }

    BatchCall encode(Moment now) {
        sent = now;
        long millis = Loop.timeoutMillis(read.deadline - now.nanos());
        BatchCall.Builder call = BatchCall.newBuilder().setId(id).setDeadlineMs(millis);
        if (keys.size() == 1) {
            return call.setKey(keys.get(0)).build();
        }
        return call.setKeys(Keys.newBuilder().addAllKeys(keys)).build();
    }

    /** Returns -1 for another key. */
    int positionOf(ByteString key) {
        return keys.indexOf(key);
    }

    int indexAt(int position) {
        return indexes.get(position);
    }

    void addLoan(Loan loan) {
        if (borrows) {
            loans.add(loan);
        }
    }

    void recordLoaded(int position, GetterResult result) {
        if (!result.hasFailure()) {
            loaded.put(position, result);
        }
    }

    int largestLoadedBytes() {
        int largest = 0;
        for (GetterResult result : loaded.values()) {
            largest = Math.max(largest, result.getValue().size());
        }
        return largest;
    }

    /** Returns whether this answer completes the call. */
    boolean add(BatchAnswer answer) {
        switch (answer.getAnswerCase()) {
            case PART -> parts = parts.concat(answer.getPart());
            case GET -> outcomes.add(Outcome.of(answer.getGet(), takeParts()));
            case GET_MANY -> answer.getGetMany().getResultsList().forEach(this::addResult);
            case FAILURE -> failRest(Failure.of(answer.getFailure()));
            default -> failRest(Failure.INCOMPLETE);
        }
        return outcomes.size() >= keys.size();
    }

    /** {@code lease} is null if nothing may be stored. */
    void finish(Lease lease) {
        for (Loan loan : loans) {
            int position = loan.getIndex();
            if (lease == null || position < 0 || position >= keys.size()) {
                continue;
            }
            Outcome outcome = outcomes.get(position);
            if (outcome.failure() == null) {
                lease.store(read.query.near(), read.query.group(), keys.get(position), outcome.value(), loan, sent);
            }
        }
        callback.accept(outcomes);
    }

    /**
     * Ends the call without the node. Its own getter has read the source after the call began, so its results count.
     */
    void fail(Failure failure) {
        while (outcomes.size() < keys.size()) {
            GetterResult own = loaded.get(outcomes.size());
            outcomes.add(own == null ? Outcome.failed(failure) : Outcome.of(own, Outcome.Origin.LOAD));
        }
        callback.accept(outcomes);
    }

    private void addResult(KeyResult result) {
        ByteString start = takeParts();
        if (result.hasResponse()) {
            outcomes.add(Outcome.of(result.getResponse(), start));
        } else {
            outcomes.add(Outcome.failed(result.hasFailure() ? Failure.of(result.getFailure()) : Failure.INCOMPLETE));
        }
    }

    private void failRest(Failure failure) {
        while (outcomes.size() < keys.size()) {
            outcomes.add(Outcome.failed(failure));
        }
    }

    private ByteString takeParts() {
        ByteString taken = parts;
        parts = ByteString.EMPTY;
        return taken;
    }
}
