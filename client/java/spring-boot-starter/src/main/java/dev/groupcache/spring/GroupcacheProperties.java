// The properties under "groupcache".
package dev.groupcache.spring;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.util.unit.DataSize;

/**
 * The properties under {@code groupcache}.
 *
 * @param address the nodes' Service, or several addresses, as host:port
 * @param group the group that has the caches
 * @param ttl shortens the group's TTL
 * @param caches settings of single caches, by name
 * @param nearCacheSize the bytes that this process keeps for each group with a leased near cache
 * @param allowedPackages packages outside the application whose classes may be in a value
 * @param format how values are stored
 * @param zone this process's zone, for zone copies
 * @param token a bearer token; without it or a file, the environment variable GROUPCACHE_TOKEN is used
 * @param tokenFile a file with a bearer token
 * @param tls whether to use TLS with the JVM's trusted certificates
 * @param sslBundle the name of an SSL bundle for TLS
 * @param readTimeout how long a call waits for the cache, or for another's load
 * @param writeTimeout how long an eviction or put may take
 */
@ConfigurationProperties("groupcache")
public record GroupcacheProperties(
        List<String> address,
        @DefaultValue("spring") String group,
        Duration ttl,
        @DefaultValue Map<String, CacheSettings> caches,
        @DefaultValue("32MB") DataSize nearCacheSize,
        @DefaultValue List<String> allowedPackages,
        @DefaultValue("java") Format format,
        String zone,
        String token,
        Path tokenFile,
        boolean tls,
        String sslBundle,
        Duration readTimeout,
        Duration writeTimeout) {

    /** How values are stored. */
    public enum Format {
        JAVA,
        JSON
    }

    /** Replaces the group and the TTL for one cache. */
    public record CacheSettings(String group, Duration ttl) {
        public CacheSettings {
            checkTtl(ttl);
        }
    }

    public GroupcacheProperties {
        checkTtl(ttl);
    }

    String groupOf(String cache) {
        return groupOf(cache, group);
    }

    String groupOf(String cache, String otherwise) {
        CacheSettings settings = caches.get(cache);
        return settings == null || settings.group() == null ? otherwise : settings.group();
    }

    Duration ttlOf(String cache) {
        CacheSettings settings = caches.get(cache);
        return settings == null || settings.ttl() == null ? ttl : settings.ttl();
    }

    Set<String> groups() {
        Set<String> groups = new TreeSet<>(Set.of(group));
        for (String cache : caches.keySet()) {
            groups.add(groupOf(cache));
        }
        return groups;
    }

    /** Leaves out the token. */
    @Override
    public String toString() {
        return "groupcache at " + address;
    }

    private static void checkTtl(Duration ttl) {
        if (ttl != null && ttl.isNegative()) {
            throw new IllegalArgumentException("a ttl must not be negative, but one is " + ttl);
        }
    }
}
