// The layout of an adopted cache: the keys, serializers and TTLs that it has on Redis.
package dev.groupcache.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.Arrays;
import java.util.function.Supplier;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import org.springframework.core.ResolvableType;
import org.springframework.data.redis.cache.RedisCache;

/** It extends RedisCache only to reach its protected conversions, and never calls Redis. */
final class AdoptedLayout extends RedisCache implements CacheLayout {
    /** No key of the starter's own caches starts with it. */
    static final String MARK = "~";

    /** With a hash, it fits into a group's 1,024 bytes, even with three bytes for each character. */
    private static final int MAX_CHARACTERS = 300;

    private static final String ALGORITHM = "HmacSHA256";
    private static final int SIGNATURE_BYTES = 32;

    private final Supplier<String> secrets;

    AdoptedLayout(RedisCache cache, Supplier<String> secrets) {
        super(cache.getName(), cache.getNativeCache(), cache.getCacheConfiguration());
        this.secrets = secrets;
    }

    /** A hash follows if the text is not the whole key, as when the key serializer adds a tenant. */
    @Override
    public String keyOf(Object key) throws NotCacheableException {
        try {
            String text = createCacheKey(key);
            byte[] serialized = serializeCacheKey(text);
            String start = startOf(text);
            boolean isWhole = Arrays.equals(serialized, start.getBytes(UTF_8));
            return MARK + start + (isWhole ? "" : CacheKeys.hash(serialized));
        } catch (RuntimeException e) {
            throw failure("converting its key", e);
        }
    }

    /** As on Redis, "roles:" also covers the cache "roles:TENANT:". */
    @Override
    public String prefix() {
        return MARK + startOf(getCacheConfiguration().getKeyPrefixFor(getName()));
    }

    @Override
    public ValueCodec codecOf(Object key) throws NotCacheableException {
        try {
            return new SignedCodec(key, serializeCacheKey(createCacheKey(key)));
        } catch (RuntimeException e) {
            throw failure("converting its key", e);
        }
    }

    /** The round trip replaces an unpaired surrogate, which the client refuses. */
    private static String startOf(String text) {
        return new String(
                text.substring(0, Math.min(text.length(), MAX_CHARACTERS)).getBytes(UTF_8), UTF_8);
    }

    private static NotCacheableException failure(String step, Throwable error) {
        return new NotCacheableException(step + " threw " + error.getClass().getName(), error);
    }

    /** The application's serializer may construct any class, so it gets only what was signed for this key. */
    private final class SignedCodec implements ValueCodec {
        private final Object key;
        private final byte[] serializedKey;
        private final SecretKeySpec secret = new SecretKeySpec(secrets.get().getBytes(UTF_8), ALGORITHM);

        SignedCodec(Object key, byte[] serializedKey) {
            this.key = key;
            this.serializedKey = serializedKey;
        }

        @Override
        public Entry.Encoded encodeValue(Object value, ResolvableType declared) throws NotCacheableException {
            if (value == null && !isAllowNullValues()) {
                throw new NotCacheableException("it is null, which its RedisCacheConfiguration does not allow");
            }
            try {
                byte[] data = serializeCacheValue(preProcessCacheValue(value));
                ByteBuffer entry = ByteBuffer.allocate(SIGNATURE_BYTES + data.length);
                Duration ttl = getCacheConfiguration().getTtlFunction().getTimeToLive(key, value);
                boolean expires = ttl != null && ttl.compareTo(Duration.ZERO) > 0;
                return new Entry.Encoded(entry.put(sign(data)).put(data).array(), expires ? ttl : null);
            } catch (RuntimeException | StackOverflowError e) {
                throw failure("its serializer or TTL function", e);
            }
        }

        @Override
        public Object decodeValue(byte[] entry) throws NotCacheableException {
            byte[] data = Arrays.copyOfRange(entry, Math.min(SIGNATURE_BYTES, entry.length), entry.length);
            if (!MessageDigest.isEqual(sign(data), Arrays.copyOf(entry, SIGNATURE_BYTES))) {
                throw new NotCacheableException("it was not signed with groupcache.adopt.secret");
            }
            Object stored;
            try {
                stored = deserializeCacheValue(data);
            } catch (RuntimeException | StackOverflowError | LinkageError e) {
                throw failure("its serializer", e);
            }
            // RedisCache takes this for a miss. A cached null is a NullValue.
            if (stored == null) {
                throw new NotCacheableException("its serializer returned null");
            }
            return fromStoreValue(stored);
        }

        @Override
        public boolean dependsOnThread() {
            return true;
        }

        @Override
        public boolean isAdopted() {
            return true;
        }

        private byte[] sign(byte[] data) {
            try {
                Mac mac = Mac.getInstance(ALGORITHM);
                mac.init(secret);
                mac.update(ByteBuffer.allocate(Integer.BYTES)
                        .putInt(serializedKey.length)
                        .array());
                mac.update(serializedKey);
                return mac.doFinal(data);
            } catch (GeneralSecurityException e) {
                throw new IllegalStateException("every JDK has " + ALGORITHM, e);
            }
        }
    }
}
