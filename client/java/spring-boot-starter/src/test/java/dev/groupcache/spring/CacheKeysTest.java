// Keys follow the contents of the arguments, and stay the same between releases.
package dev.groupcache.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.spring.shop.Values;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.springframework.cache.interceptor.SimpleKey;

class CacheKeysTest {
    private final CacheKeys keys = new CacheKeys("users");

    private record Secretive(int id) {
        @Override
        public String toString() {
            return "hidden";
        }
    }

    /** If one of these changed, the evictions of one release would miss the entries of another. */
    @Test
    void keysAreFixed() throws Exception {
        assertThat(keys.of(42L)).isEqualTo("users:42L");
        assertThat(keys.of("ada")).isEqualTo("users:\"ada\"");
        assertThat(keys.of(SimpleKey.EMPTY)).isEqualTo("users:()");
        assertThat(keys.of(new SimpleKey(1, null, true, 0.5, LocalDate.of(2024, 3, 1))))
                .isEqualTo("users:(1,null,true,Double(\"0x1.0p-1\"),LocalDate(\"2024-03-01\"))");
        assertThat(keys.of(new Values.Box<>(Map.of("a", List.of(1, 2)))))
                .isEqualTo("users:dev.groupcache.spring.shop.Values$Box{content=Map(\"a\"=[1,2])}");
        assertThat(keys.of("x".repeat(200))).isEqualTo("users:#nZYT_LWEsgshEt6MHCBfA16nfDnCjVGyeUnnzFACnXs");
    }

    @Test
    void differentArgumentsHaveDifferentKeys() throws Exception {
        List<Object> arguments = List.of(
                1,
                1L,
                1.0,
                "1",
                '1',
                (short) 1,
                new BigDecimal("1"),
                new BigDecimal("1.0"),
                List.of(1),
                Set.of(1),
                new int[] {1},
                new SimpleKey(1),
                Optional.of(1),
                "null",
                new SimpleKey((Object) null),
                new SimpleKey("a", "b"),
                new SimpleKey("a\",\"b"),
                "Aa",
                "BB",
                "\ud800",
                "\ud801",
                "?",
                new Secretive(1),
                new Secretive(2),
                "x".repeat(200) + 1,
                "x".repeat(200) + 2);
        List<String> sent = new ArrayList<>();
        for (Object argument : arguments) {
            sent.add(new String(keys.of(argument).getBytes(StandardCharsets.UTF_8), StandardCharsets.UTF_8));
        }
        assertThat(sent).doesNotHaveDuplicates();
    }

    @Test
    void equalCollectionsHaveOneKey() throws Exception {
        assertThat(keys.of(new LinkedHashSet<>(List.of(2, 1)))).isEqualTo(keys.of(new LinkedHashSet<>(List.of(1, 2))));
        assertThat(keys.of(new ArrayList<>(List.of(1)))).isEqualTo(keys.of(List.of(1)));
    }

    @Test
    void noCachesPrefixStartsTheKeysOfAnother() throws Exception {
        List<String> names = List.of("", "a", "a:", "a:\"", "\"a:\"", "ab", "語".repeat(150), "語".repeat(999));
        for (String name : names) {
            String key = new CacheKeys(name).of("語".repeat(150));
            assertThat(key.getBytes(StandardCharsets.UTF_8)).hasSizeLessThanOrEqualTo(1024);
            assertThat(names)
                    .filteredOn(other -> key.startsWith(new CacheKeys(other).prefix()))
                    .containsExactly(name);
        }
    }

    /** Like a multimap of Guava. */
    private static final class Filters {
        private final transient List<String> content = List.of("red");

        Object writeReplace() {
            return content;
        }
    }

    @Test
    void whatKeepsItsContentInTransientFieldsIsRefused() {
        assertThatThrownBy(() -> keys.of(new Filters())).hasMessageContaining("transient");
    }

    @Test
    void whatHasOnlyAnIdentityIsRefused() {
        List<Object> cycle = new ArrayList<>();
        cycle.add(cycle);
        Runnable lambda = () -> {};
        for (Object key : List.of(new Object(), lambda, Thread.currentThread(), cycle)) {
            assertThatThrownBy(() -> keys.of(key)).isInstanceOf(NotCacheableException.class);
        }
    }
}
