// A getter's result in the form that a node accepts.
package dev.groupcache;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.groupcache.internal.Attempt;
import groupcache.v1.Cache.NotFound;
import groupcache.v1.Session.GetterFailure;
import groupcache.v1.Session.GetterResult;
import java.util.List;

/** {@code view} is null if the source was read after the attempt began. */
record EncodedResult(GetterResult message, SourceView view) {
    // The limits of nodes.
    private static final int MAX_TAGS = 1024;
    private static final int MAX_TAG_BYTES = 255;
    private static final int MAX_BYTES_OF_TAGS = 16 << 10;
    private static final int MAX_ERROR_LENGTH = 1024;

    static <V> EncodedResult of(Handle<V> handle, Loaded<V> loaded) {
        if (loaded.error() != null) {
            return of(loaded.error());
        }
        WriteOptions options = loaded.options();
        GetterResult.Builder result =
                GetterResult.newBuilder().setContentType(options.contentType()).addAllTags(limited(options.tags()));
        if (options.ttlMillis() != null) {
            result.setTtlMs(options.ttlMillis());
        }
        if (options.sourceVersion() != null) {
            result.setSourceVersion(options.sourceVersion());
        }
        if (loaded.value() == null) {
            result.setNotFound(NotFound.getDefaultInstance());
        } else {
            result.setValue(handle.encode(loaded.value()));
        }
        return new EncodedResult(result.build(), loaded.view());
    }

    static EncodedResult of(Throwable error) {
        String text = Exceptions.describe(error);
        String message = text.substring(0, Math.min(text.length(), MAX_ERROR_LENGTH));
        GetterFailure failure = GetterFailure.newBuilder().setMessage(message).build();
        return new EncodedResult(GetterResult.newBuilder().setFailure(failure).build(), null);
    }

    /** Ends an attempt with this result, or declines it if the view is refused. */
    LoadOutcome end(Attempt attempt) {
        if (attempt.hasEnded()) {
            return LoadOutcome.NOT_NEEDED;
        }
        Attempt.ViewCheck check = view == null ? Attempt.ViewCheck.ACCEPTED : attempt.check(view.began());
        if (check != Attempt.ViewCheck.ACCEPTED) {
            attempt.keep(message);
        } else if (!attempt.share(message)) {
            return LoadOutcome.NOT_NEEDED;
        }
        return outcomeOf(attempt, check);
    }

    static LoadOutcome outcomeOf(Attempt attempt, Attempt.ViewCheck check) {
        if (attempt.isDirect()) {
            return LoadOutcome.DIRECT;
        }
        return switch (check) {
            case ACCEPTED -> LoadOutcome.SENT;
            case TOO_OLD -> LoadOutcome.VIEW_TOO_OLD;
            case UNSUPPORTED -> LoadOutcome.VIEW_UNSUPPORTED;
        };
    }

    /** Even a result that is not cached needs its tags: a caller that came after their removal must not get it. */
    private static List<String> limited(List<String> tags) {
        long bytes = tags.stream().mapToLong(tag -> tag.getBytes(UTF_8).length).sum();
        if (tags.size() <= MAX_TAGS && bytes <= MAX_BYTES_OF_TAGS) {
            return tags;
        }
        // Still over the limit, so that the node knows that it lacks some of them.
        return List.of("x".repeat(MAX_TAG_BYTES + 1));
    }
}
