// Creates caches by name.
package dev.groupcache.spring;

import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import org.springframework.cache.CacheManager;

/** Creates each cache at its first use. A cache is a key prefix in a group, which has to be declared. */
public final class GroupcacheCacheManager implements CacheManager {
    private final GroupcacheClient client;
    private final GroupcacheProperties properties;
    private final Set<String> groups;
    private final EntryCodec codec;
    private final ReplacedManager replaced;
    private final Scopes scopes;
    private final Execution async;
    private final Map<String, GroupcacheCache> caches = new ConcurrentHashMap<>();
    private final Set<String> names = ConcurrentHashMap.newKeySet();
    private final List<Consumer<GroupcacheCache>> observers = new ArrayList<>();

    GroupcacheCacheManager(
            GroupcacheClient client,
            GroupcacheProperties properties,
            List<String> adoptedGroups,
            EntryCodec codec,
            ReplacedManager replaced,
            Scopes scopes,
            Execution async) {
        this.client = client;
        this.properties = properties;
        this.codec = codec;
        this.replaced = replaced;
        this.scopes = scopes;
        this.async = async;
        groups = new TreeSet<>(properties.groups());
        groups.addAll(adoptedGroups);
        // A wrong name of a group fails the start, not a request.
        groups.forEach(group -> open(group, codec));
    }

    @Override
    public GroupcacheCache getCache(String name) {
        GroupcacheCache cache = caches.get(name);
        if (!names.contains(name)) {
            names.add(name);
        }
        return cache == null ? create(name) : cache;
    }

    /**
     * The caches that this process has used, and those in {@code spring.cache.cache-names}. Adopted caches are listed
     * only by their own manager.
     */
    @Override
    public Collection<String> getCacheNames() {
        return List.copyOf(names);
    }

    Set<String> groups() {
        return groups;
    }

    /** The group of its adopted manager may be null. */
    String groupOf(String cache, String groupOfManager) {
        return properties.groupOf(cache, groupOfManager == null ? properties.group() : groupOfManager);
    }

    /** It has the settings and the meters of the requested name. Its name on Redis may also have a tenant. */
    GroupcacheCache adopt(String requested, String nameOnRedis, String group, CacheLayout layout) {
        CacheCounts counts = create(requested).store().counts();
        return new GroupcacheCache(nameOnRedis, store(requested, group, layout, counts), scopes, async);
    }

    /** Clears all adopted caches in the groups that a manager can use. Its own group may be null. */
    void clearAdopted(String groupOfManager) {
        Set<String> used = new TreeSet<>(Set.of(groupOfManager == null ? properties.group() : groupOfManager));
        properties.caches().keySet().forEach(cache -> used.add(groupOf(cache, groupOfManager)));
        CompletableFuture<Void> steps = Execution.done();
        for (String group : used) {
            CacheStore store = store(
                    "*",
                    group,
                    new StandardLayout(new CacheKeys("*"), codec, ReplacedManager.Settings.NONE),
                    new CacheCounts("*"));
            Eviction all = Eviction.ofPrefix(store, AdoptedLayout.MARK, GroupcacheCache.THROW);
            steps = Execution.andThen(steps, () -> scopes.current().evictNowAndAtEnd(all, Execution.BLOCKING));
        }
        Execution.result(steps);
    }

    /** Calls the observer for each cache, now and when one is created. */
    synchronized void observe(Consumer<GroupcacheCache> observer) {
        observers.add(observer);
        caches.values().forEach(observer);
    }

    private synchronized GroupcacheCache create(String name) {
        GroupcacheCache existing = caches.get(name);
        if (existing != null) {
            return existing;
        }
        CacheCounts counts = new CacheCounts(name);
        ReplacedManager.Settings settings = replaced.settingsOf(name, properties.ttlOf(name) != null, counts);
        CacheLayout layout = new StandardLayout(new CacheKeys(name), codec, settings);
        GroupcacheCache cache =
                new GroupcacheCache(name, store(name, properties.groupOf(name), layout, counts), scopes, async);
        caches.put(name, cache);
        observers.forEach(observer -> observer.accept(cache));
        return cache;
    }

    private CacheStore store(String name, String group, CacheLayout layout, CacheCounts counts) {
        Group<Entry> usual = open(group, codec);
        return new CacheStore(
                layout,
                usual,
                used -> used == codec ? usual : open(usual.name(), used),
                properties.ttlOf(name),
                counts);
    }

    private Group<Entry> open(String name, ValueCodec used) {
        return client.group(name, used).withNearCache(properties.nearCacheSize().toBytes());
    }
}
