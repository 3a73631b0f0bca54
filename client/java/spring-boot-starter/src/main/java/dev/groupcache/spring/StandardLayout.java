// The layout of the starter's own caches.
package dev.groupcache.spring;

import java.util.function.Supplier;

/** The key prefix is that of a {@link ReplacedManager}. */
record StandardLayout(CacheKeys keys, EntryCodec codec, Supplier<byte[]> keyPrefix) implements CacheLayout {
    @Override
    public String keyOf(Object key) throws NotCacheableException {
        return keys.of(key);
    }

    @Override
    public String prefix() {
        return keys.prefix();
    }

    @Override
    public ValueCodec codecOf(Object key) throws NotCacheableException {
        try {
            byte[] prefix = keyPrefix.get();
            return prefix.length == 0 ? codec : codec.withKeyPrefix(prefix);
        } catch (RuntimeException e) {
            throw new NotCacheableException(
                    "its key prefix threw " + e.getClass().getName(), e);
        }
    }
}
