// The outcome of a read of several keys.
package dev.groupcache;

import java.util.Collections;
import java.util.Map;

/**
 * The outcome of a read of several keys. Keys that do not exist are in none of its maps.
 *
 * @param <V> the type of the values
 */
public final class Results<V> {
    private final Map<String, V> values;
    private final Map<String, GroupcacheException> failures;

    Results(Map<String, V> values, Map<String, GroupcacheException> failures) {
        this.values = Collections.unmodifiableMap(values);
        this.failures = Collections.unmodifiableMap(failures);
    }

    /**
     * Returns the values, in the order of the keys.
     *
     * @throws GroupcacheException the first failure, if any key could not be read
     */
    public Map<String, V> values() {
        if (!failures.isEmpty()) {
            throw failures.values().iterator().next();
        }
        return values;
    }

    /** Returns the values of the keys that could be read. */
    public Map<String, V> partialValues() {
        return values;
    }

    /** Returns the keys that could not be read. */
    public Map<String, GroupcacheException> failures() {
        return failures;
    }
}
