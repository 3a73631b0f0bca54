// Splits lists of keys, tags or prefixes into calls.
package dev.groupcache.internal;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;

/** Splits lists. */
public final class Chunks {
    // The most that a node accepts in one call.
    private static final int MAX_ITEMS = 1024;
    // At up to three bytes each, less than half of the largest message of a stream.
    private static final int MAX_CHARACTERS = 32 << 10;

    private Chunks() {}

    public static <T> List<List<T>> of(List<T> items, Function<T, String> text) {
        List<List<T>> chunks = new ArrayList<>();
        int start = 0;
        int characters = 0;
        for (int end = 1; end <= items.size(); end++) {
            characters += text.apply(items.get(end - 1)).length();
            if (end == items.size() || end - start == MAX_ITEMS || characters >= MAX_CHARACTERS) {
                chunks.add(items.subList(start, end));
                start = end;
                characters = 0;
            }
        }
        return chunks;
    }
}
