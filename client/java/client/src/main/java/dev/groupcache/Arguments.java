// Checks the application's arguments. A message that a node cannot read would fail the other calls on its stream.
package dev.groupcache;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;

final class Arguments {
    // The highest limit that a group can have.
    private static final int MAX_NAME_BYTES = 8192;
    private static final int MAX_BYTES_PER_CHAR = 3;
    private static final Duration MAX_TIMEOUT = Duration.ofDays(365);

    private Arguments() {}

    /** UTF-8 would turn every unpaired surrogate into "?", so that different keys would be the same. */
    static String text(String what, String text) {
        int index = 0;
        while (index < text.length()) {
            int codePoint = text.codePointAt(index);
            if (codePoint >= Character.MIN_SURROGATE && codePoint <= Character.MAX_SURROGATE) {
                throw new IllegalArgumentException("the " + what + " has an unpaired surrogate at index " + index);
            }
            index += Character.charCount(codePoint);
        }
        return text;
    }

    /** A key, tag or prefix, or the name of a group. */
    static String name(String what, String name) {
        if (name.isEmpty()) {
            throw new IllegalArgumentException("the " + what + " is empty");
        }
        if (name.length() > MAX_NAME_BYTES / MAX_BYTES_PER_CHAR && name.getBytes(UTF_8).length > MAX_NAME_BYTES) {
            throw new IllegalArgumentException("the " + what + " is longer than " + MAX_NAME_BYTES + " bytes");
        }
        return text(what, name);
    }

    static String printable(String what, String text) {
        if (text.chars().anyMatch(c -> c < ' ' || c > '~')) {
            throw new IllegalArgumentException("the " + what + " \"" + text + "\" is not printable ASCII");
        }
        return text;
    }

    static long version(long version) {
        if (version < 0) {
            throw new IllegalArgumentException("the source version " + version + " is negative");
        }
        return version;
    }

    /** Returns nanoseconds. */
    static long timeout(Duration timeout) {
        if (timeout.isNegative() || timeout.isZero()) {
            throw new IllegalArgumentException("the timeout " + timeout + " is not positive");
        }
        return (timeout.compareTo(MAX_TIMEOUT) > 0 ? MAX_TIMEOUT : timeout).toNanos();
    }
}
