// The metadata of a value that is stored.
package dev.groupcache;

import java.time.Duration;
import java.util.Collection;
import java.util.List;

/** The metadata of a value that is stored. It is immutable. */
public final class WriteOptions {
    /** The group's TTL, and nothing else. */
    public static final WriteOptions DEFAULT = new WriteOptions(null, List.of(), "", null);

    private static final int MAX_CONTENT_TYPE_LENGTH = 255;
    // Longer than any group's TTL, and short enough not to overflow.
    private static final Duration MAX_TTL = Duration.ofDays(100 * 365);

    private final Long ttlMillis;
    private final List<String> tags;
    private final String contentType;
    private final Long sourceVersion;

    private WriteOptions(Long ttlMillis, List<String> tags, String contentType, Long sourceVersion) {
        this.ttlMillis = ttlMillis;
        this.tags = tags;
        this.contentType = contentType;
        this.sourceVersion = sourceVersion;
    }

    /** Sets the time after which the value expires. It is capped at the group's TTL. With zero, it expires at once. */
    public WriteOptions withTtl(Duration ttl) {
        if (ttl.isNegative()) {
            throw new IllegalArgumentException("the TTL " + ttl + " is negative");
        }
        Duration capped = ttl.compareTo(MAX_TTL) > 0 ? MAX_TTL : ttl;
        long millis = capped.isZero() ? 0 : Math.max(capped.toMillis(), 1);
        return new WriteOptions(millis, tags, contentType, sourceVersion);
    }

    /** Sets the tags for {@link Group#removeTags}, in a read-through group. */
    public WriteOptions withTags(Collection<String> tags) {
        List<String> copy = List.copyOf(tags);
        copy.forEach(tag -> Arguments.text("tag", tag));
        return new WriteOptions(ttlMillis, copy, contentType, sourceVersion);
    }

    /** See {@link #withTags(Collection)}. */
    public WriteOptions withTags(String... tags) {
        return withTags(List.of(tags));
    }

    /** Sets the media type with which HTTP clients receive the value. */
    public WriteOptions withContentType(String contentType) {
        if (contentType.length() > MAX_CONTENT_TYPE_LENGTH) {
            throw new IllegalArgumentException("the content type has over " + MAX_CONTENT_TYPE_LENGTH + " characters");
        }
        return new WriteOptions(ttlMillis, tags, Arguments.printable("content type", contentType), sourceVersion);
    }

    /** Sets the version in the data source, in a read-through group. A Set fails if the cache knows a higher one. */
    public WriteOptions withSourceVersion(long version) {
        return new WriteOptions(ttlMillis, tags, contentType, Arguments.version(version));
    }

    Long ttlMillis() {
        return ttlMillis;
    }

    List<String> tags() {
        return tags;
    }

    String contentType() {
        return contentType;
    }

    Long sourceVersion() {
        return sourceVersion;
    }
}
