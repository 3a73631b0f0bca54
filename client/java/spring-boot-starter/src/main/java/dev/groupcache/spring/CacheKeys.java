// Turns the name of a cache and Spring's keys into the keys of a group.
package dev.groupcache.spring;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Base64;
import java.util.regex.Pattern;

final class CacheKeys {
    /** A name and a key of this length fit into a group's 1,024 bytes, even with three bytes for each character. */
    private static final int MAX_CHARACTERS = 160;

    private static final Pattern PLAIN_NAME = Pattern.compile("[\\w.$/-]{1," + MAX_CHARACTERS + "}");

    private final String prefix;

    CacheKeys(String cacheName) {
        // No plain name has a colon or a quote, and a quoted one ends at its quote. So no prefix starts another.
        if (PLAIN_NAME.matcher(cacheName).matches()) {
            prefix = cacheName + ":";
        } else {
            prefix = shorten(CanonicalText.quote(cacheName)) + ":";
        }
    }

    String prefix() {
        return prefix;
    }

    String of(Object key) throws NotCacheableException {
        return prefix + shorten(new CanonicalText(CanonicalText.Purpose.KEY).of(key));
    }

    private static String shorten(String text) {
        return text.length() <= MAX_CHARACTERS ? text : hash(text.getBytes(StandardCharsets.UTF_8));
    }

    static String hash(byte[] data) {
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256").digest(data);
            return "#" + Base64.getUrlEncoder().withoutPadding().encodeToString(hash);
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException("every JDK has SHA-256", e);
        }
    }
}
