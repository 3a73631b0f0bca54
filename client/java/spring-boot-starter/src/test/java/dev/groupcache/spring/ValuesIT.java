// What callers see of inexact values, changed classes and forged entries.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static dev.groupcache.spring.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.Codec;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.spring.library.Foreign;
import dev.groupcache.spring.shop.Product;
import dev.groupcache.spring.shop.Products;
import dev.groupcache.spring.shop.Shop;
import dev.groupcache.spring.shop.Values;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(Deployment.Shared.class)
class ValuesIT {
    private final Shop first;
    private final Shop second;
    private final Group<byte[]> raw;
    private final String key = newKey();
    private final String rawKey = "a:\"" + key + "\"";

    ValuesIT(Deployment deployment) {
        first = deployment.first();
        second = deployment.second();
        raw = second.bean(GroupcacheClient.class).group("spring", Codec.bytes());
    }

    @Test
    void eachHitIsANewCopy() {
        List<Long> original = new ArrayList<>(List.of(1L));
        first.methods().numbers(key, original).add(2L);
        first.methods().numbers(key, original).add(3L);
        assertThat(first.methods().numbers(key, original)).containsExactly(1L);
    }

    @Test
    void anInexactValueIsReturnedUncachedAndCounted() {
        first.cache("a");
        double before = first.count("cache.uncached", "a");
        Values.Session session = new Values.Session();
        session.secret = "lost";
        assertThat(first.methods().get(key, () -> session)).isSameAs(session);
        assertThat(second.cache("a").get(key)).isNull();
        assertThat(first.count("cache.uncached", "a")).isEqualTo(before + 1);
    }

    @Test
    void aPutThatCannotBeCachedRemovesTheOldValue() {
        for (Object value : List.of(new Values.Plain("tea"), new byte[2 << 20], new byte[9 << 20])) {
            first.methods().put(key, "old");
            first.methods().put(key, value);
            assertThat(second.cache("a").get(key)).isNull();
        }
    }

    @Test
    void aKeyThatCannotBeEncodedIsUncachedAndEvictsEverything() {
        Object identity = new Object();
        first.methods().get(identity, () -> "first");
        assertThat(first.methods().get(identity, () -> "second")).isEqualTo("second");
        first.methods().put(key, "old");
        first.methods().evict(identity);
        assertThat(second.cached("a", key)).isNull();
    }

    @Test
    void anEntityIsCachedOnlyWithAllItsLazyParts() {
        Products products = first.products();
        long id = products.create("tea");
        long successor = products.create("mate");
        first.transactions().executeWithoutResult(status -> products.find(id).setSuccessor(products.find(successor)));
        Consumer<Product> tags = product -> product.getTags().size();
        Consumer<Product> reference = product -> tags.accept(product.getSuccessor());
        assertThat(cache(id, tags)).isNull();
        assertThat(cache(id, reference)).isNull();
        Product copy = cache(id, tags.andThen(reference));
        assertThat(copy.getTags()).containsExactly("sale");
        assertThat(copy.getSuccessor().getName()).isEqualTo("mate");
    }

    private Product cache(long id, Consumer<Product> fetch) {
        Product loaded = first.inTransaction(() -> {
            Product product = first.products().find(id);
            fetch.accept(product);
            return product;
        });
        first.methods().get(key, () -> loaded);
        Object seen = second.methods().conditional(key, () -> "unwanted");
        return seen instanceof Product copy ? copy : null;
    }

    @Test
    void aChangedClassIsAMiss() {
        first.methods().put(key, new Values.UserV1("Ada"));
        raw.set(rawKey, Values.renameToV2(raw.get(rawKey).orElseThrow()));
        assertThat(first.cache("a").get(key)).isNull();
        assertThat(first.methods().get(key, () -> "loaded")).isEqualTo("loaded");
        assertThat(first.inTransaction(() -> first.methods().get(key, () -> "loaded")))
                .isEqualTo("loaded");
    }

    @Test
    void aChangedReturnTypeIsAMissAndIsReplaced() {
        for (Object old : List.of("text", List.of("text"))) {
            String changed = newKey();
            first.methods().put(changed, old);
            assertThat(second.methods().numbers(changed, List.of(1L))).containsExactly(1L);
            eventually().until(() -> second.cached("a", changed) == null);
        }
    }

    @Test
    void aForgedEntryIsAMissAndConstructsNothing() throws Exception {
        byte[] forged = EntryCodecTest.forge(EntryCodecTest.Format.JAVA, List.of(new Foreign()));
        int restored = Foreign.RESTORED.get();
        for (byte[] entry : List.of(forged, new byte[] {'J', 1, 2}, new byte[0])) {
            raw.set(rawKey, entry);
            assertThat(first.methods().get(key, () -> "loaded")).isEqualTo("loaded");
        }
        assertThat(Foreign.RESTORED).hasValue(restored);
    }
}
