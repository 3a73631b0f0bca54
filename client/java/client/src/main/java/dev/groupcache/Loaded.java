// The result of a getter for one key.
package dev.groupcache;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;

/**
 * The result of a getter for one key. It is immutable.
 *
 * @param <V> the type of the value
 */
public final class Loaded<V> {
    private final V value;
    private final Throwable error;
    private final WriteOptions options;
    private final SourceView view;

    private Loaded(V value, Throwable error, WriteOptions options, SourceView view) {
        this.value = value;
        this.error = error;
        this.options = options;
        this.view = view;
    }

    /** A value, which is not null. */
    public static <V> Loaded<V> of(V value) {
        return new Loaded<>(Objects.requireNonNull(value, "value"), null, WriteOptions.DEFAULT, null);
    }

    /** The key does not exist. That is cached for the group's negative TTL. */
    public static <V> Loaded<V> notFound() {
        return new Loaded<>(null, null, WriteOptions.DEFAULT, null);
    }

    /** The key could not be loaded. This is for a {@link BatchGetter} whose other keys have results. */
    public static <V> Loaded<V> failed(Throwable error) {
        return new Loaded<>(null, Objects.requireNonNull(error, "error"), WriteOptions.DEFAULT, null);
    }

    /** Shortens the group's TTL. With zero, the waiting callers get the result, but it is not cached. */
    public Loaded<V> withTtl(Duration ttl) {
        return new Loaded<>(value, error, options.withTtl(ttl), view);
    }

    /** Sets the tags for {@link Group#removeTags}. A result with too many or too long tags is not cached. */
    public Loaded<V> withTags(Collection<String> tags) {
        return new Loaded<>(value, error, options.withTags(tags), view);
    }

    /** See {@link #withTags(Collection)}. */
    public Loaded<V> withTags(String... tags) {
        return withTags(List.of(tags));
    }

    /** See {@link WriteOptions#withContentType}. */
    public Loaded<V> withContentType(String contentType) {
        return new Loaded<>(value, error, options.withContentType(contentType), view);
    }

    /** Sets the version in the data source; see {@link Group#removeVersioned}. */
    public Loaded<V> withSourceVersion(long version) {
        return new Loaded<>(value, error, options.withSourceVersion(version), view);
    }

    /**
     * Says that the result was read in a view that may have begun before the getter was called. If the key may have
     * been invalidated since, only this caller gets the result, and the next one loads the key again.
     */
    public Loaded<V> readIn(SourceView view) {
        return new Loaded<>(value, error, options, Objects.requireNonNull(view, "view"));
    }

    V value() {
        return value;
    }

    Throwable error() {
        return error;
    }

    WriteOptions options() {
        return options;
    }

    SourceView view() {
        return view;
    }
}
