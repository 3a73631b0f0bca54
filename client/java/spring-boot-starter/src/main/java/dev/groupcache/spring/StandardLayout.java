// The layout of the starter's own caches.
package dev.groupcache.spring;

record StandardLayout(CacheKeys keys, EntryCodec codec, ReplacedManager.Settings replaced) implements CacheLayout {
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
            byte[] prefix = replaced.keyPrefix().get();
            EntryCodec prefixed = prefix.length == 0 ? codec : codec.withKeyPrefix(prefix);
            return replaced.ttl() == null
                    ? prefixed
                    : prefixed.withTtl(value -> replaced.ttl().apply(key, value));
        } catch (RuntimeException e) {
            throw new NotCacheableException(
                    "its key prefix threw " + e.getClass().getName(), e);
        }
    }
}
