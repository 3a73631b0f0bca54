// Values are kept exactly or refused with a reason, and entries construct only allowed classes.
package dev.groupcache.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.spring.library.Foreign;
import dev.groupcache.spring.shop.Values;
import java.math.BigDecimal;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.EnumSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.core.ResolvableType;
import org.springframework.util.ClassUtils;
import org.springframework.util.LinkedCaseInsensitiveMap;

class EntryCodecTest {
    private static final String APPLICATION = Values.class.getPackageName();
    private static final String LIBRARY = Foreign.class.getPackageName();

    enum Format {
        JAVA,
        JSON;

        EntryCodec codec(String... packages) {
            ClassLoader loader = Values.class.getClassLoader();
            AllowedClasses allowed = new AllowedClasses(List.of(packages), loader);
            if (this == JAVA) {
                return new EntryCodec(new JavaFormat(allowed));
            }
            return new EntryCodec(new JsonFormat(allowed, mapper(allowed)));
        }
    }

    private static JsonFormat.Mapper mapper(AllowedClasses allowed) {
        if (ClassUtils.isPresent("tools.jackson.databind.json.JsonMapper", Values.class.getClassLoader())) {
            return new Jackson3Mapper(allowed);
        }
        return new Jackson2Mapper(allowed);
    }

    /** An entry as a process that allows the library writes it. */
    static byte[] forge(Format format, Object value) throws NotCacheableException {
        return encode(format.codec(APPLICATION, LIBRARY), value);
    }

    private static byte[] encode(EntryCodec codec, Object value) throws NotCacheableException {
        return codec.encodeValue(value, ResolvableType.NONE).bytes();
    }

    private static Object copy(Format format, Object value, ResolvableType type) throws NotCacheableException {
        EntryCodec codec = format.codec(APPLICATION);
        return ((Entry.Decoded) codec.decode(codec.encodeValue(value, type).bytes())).value();
    }

    private static void assertRefused(Format format, Object value, String reason) {
        assertThatThrownBy(() -> encode(format.codec(APPLICATION), value))
                .isInstanceOf(NotCacheableException.class)
                .hasMessageContaining(reason);
    }

    @ParameterizedTest
    @EnumSource
    void valuesComeBackEqual(Format format) throws Exception {
        Values.Order order = new Values.Order(
                7,
                ZonedDateTime.parse("2024-03-01T10:15:30.123456789+01:00[Europe/Paris]"),
                List.of(new Values.Line(Values.Size.SMALL, new BigDecimal("1.50"))),
                new LinkedHashSet<>(List.of("z", "a")),
                Map.of("tea", 1L));
        List<Object> values = Arrays.asList(
                null, "", "crab 🦀", 1L, 0.1, UUID.randomUUID(), new int[] {1}, order, Optional.of(order), Set.of("a"));
        for (Object value : values) {
            assertThat(copy(format, value, ResolvableType.NONE)).isEqualTo(value);
        }
        List<Values.Order> orders = List.of(order);
        assertThat(copy(format, orders, ResolvableType.forClassWithGenerics(List.class, Values.Order.class)))
                .isEqualTo(orders);
    }

    @Test
    void javaSerializationKeepsTheJdksValueTypes() throws Exception {
        List<Object> values = List.of(
                "lone \ud800",
                EnumSet.of(Values.Size.SMALL),
                new TreeMap<>(Map.of(1, 2)),
                new ConcurrentHashMap<>(Map.of(1, 2)),
                Arrays.asList(Locale.FRANCE, URI.create("a:b")),
                new Values.Line[][] {{new Values.Line(null, null)}},
                new java.sql.Timestamp(1));
        for (Object value : values) {
            assertThat(copy(Format.JAVA, value, ResolvableType.NONE)).isEqualTo(value);
        }
    }

    @Test
    void javaSerializationRefusesWhatItWouldChange() throws Exception {
        Values.Session session = new Values.Session();
        assertThat(copy(Format.JAVA, session, ResolvableType.NONE)).isInstanceOf(Values.Session.class);
        session.secret = "lost";
        assertRefused(Format.JAVA, List.of(session), "Values$Session.secret");
        Values.Derived derived = new Values.Derived();
        derived.hide("lost");
        assertRefused(Format.JAVA, derived, "Values$Base.hidden");
        assertRefused(Format.JAVA, List.of(new Values.Plain("tea")), "Values$Plain is not Serializable");
        assertRefused(Format.JAVA, URI.create("file:/").toURL(), "java.net.URL");
    }

    @Test
    void jsonRefusesWhatItWouldChange() {
        assertRefused(Format.JSON, new Values.Box<>(1L), "does not restore");
        assertRefused(Format.JSON, List.of(new Values.Plain("tea")), "does not restore");
        List<Object> cycle = new ArrayList<>();
        cycle.add(cycle);
        assertRefused(Format.JSON, cycle, "refers to itself");
    }

    @Test
    void jsonRefusesCollectionsThatAreMoreThanTheirElements() throws Exception {
        Values.Page page = new Values.Page();
        page.add("tea");
        assertThat(copy(Format.JSON, page, ResolvableType.NONE)).isInstanceOf(Values.Page.class);
        page.total = 57;
        assertRefused(Format.JSON, page, "does not restore");
        // The rows of JdbcTemplate.queryForList.
        Map<String, Object> row = new LinkedCaseInsensitiveMap<>();
        row.put("NAME", "tea");
        assertRefused(Format.JSON, List.of(row), "does not restore");
        assertRefused(Format.JSON, new TreeMap<>(String.CASE_INSENSITIVE_ORDER), "compares its keys");
        assertThat(copy(Format.JSON, new TreeMap<>(row), ResolvableType.NONE)).isEqualTo(Map.of("NAME", "tea"));
    }

    @ParameterizedTest
    @EnumSource
    void theRefusalOfAForeignClassNamesTheProperty(Format format) {
        assertRefused(format, new Foreign(), "add " + LIBRARY + " to groupcache.allowed-packages");
    }

    @ParameterizedTest
    @EnumSource
    void aForeignClassIsNeverConstructed(Format format) throws Exception {
        for (Object value : List.of(new Foreign(), new Foreign[] {new Foreign()})) {
            byte[] forged = forge(format, value);
            int restored = Foreign.RESTORED.get();
            assertThatThrownBy(() -> format.codec(APPLICATION).decode(forged)).hasMessageContaining("not allowed");
            assertThat(Foreign.RESTORED).hasValue(restored);
        }
    }

    @Test
    void jsonConstructsNoForeignClassForAFieldOfAnAllowedOne() throws Exception {
        JsonFormat.Mapper mapper = mapper(new AllowedClasses(List.of(APPLICATION), Values.class.getClassLoader()));
        ResolvableType box = ResolvableType.forClassWithGenerics(Values.Box.class, Foreign.class);
        byte[] empty = "{\"content\":null}".getBytes(StandardCharsets.UTF_8);
        assertThat(mapper.read(empty, box.getType())).isEqualTo(new Values.Box<Foreign>(null));
        byte[] forged = "{\"content\":{\"name\":\"forged\"}}".getBytes(StandardCharsets.UTF_8);
        assertThatThrownBy(() -> mapper.read(forged, box.getType())).hasMessageContaining("not allowed");
    }

    @Test
    void aNameCannotPoseAsAnAllowedOne() {
        AllowedClasses allowed = new AllowedClasses(List.of("com.shop"), null);
        assertThat(List.of("com.shop.a.B", "[[Lcom.shop.A;", "[I")).allMatch(allowed::allows);
        assertThat(List.of("com.shopping.A", "[com.other.A", "[Lcom.other.A;", "java.util.PriorityQueue"))
                .noneMatch(allowed::allows);
    }

    @ParameterizedTest
    @EnumSource
    void aChangedClassIsRejected(Format format) throws Exception {
        EntryCodec codec = format.codec(APPLICATION);
        byte[] older = Values.renameToV2(encode(codec, new Values.UserV1("Ada")));
        assertThatThrownBy(() -> codec.decode(older)).hasMessageContaining("UserV2 have changed");
    }

    @Test
    void aForgedLengthAllocatesNothing() throws Exception {
        EntryCodec codec = Format.JAVA.codec(APPLICATION);
        byte[] entry = encode(codec, new long[0]);
        ByteBuffer.wrap(entry).putInt(entry.length - Integer.BYTES, Integer.MAX_VALUE);
        assertThatThrownBy(() -> codec.decode(entry)).hasMessageContaining("InvalidClassException");
    }
}
