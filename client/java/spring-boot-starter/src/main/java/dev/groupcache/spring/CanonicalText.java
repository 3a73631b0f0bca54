// Writes an object as text that is the same for equal contents in every process, and different for other contents.
package dev.groupcache.spring;

import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Currency;
import java.util.Date;
import java.util.HexFormat;
import java.util.IdentityHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.UUID;
import org.springframework.cache.interceptor.SimpleKey;

/** A key's text must never change: during a deploy, one build's evictions have to reach the other's entries. */
final class CanonicalText {
    /** Ends cycles. */
    private static final int MAX_DEPTH = 64;

    /** Ends graphs that share so many objects that their text would be huge. */
    private static final int MAX_OBJECTS = 1_000_000;

    /** Classes whose specification defines a text with the whole value. */
    private static final Set<Class<?>> SPECIFIED = Set.of(
            Byte.class,
            Short.class,
            BigInteger.class,
            BigDecimal.class,
            UUID.class,
            URI.class,
            Currency.class,
            Duration.class,
            Instant.class,
            LocalDate.class,
            LocalDateTime.class,
            LocalTime.class,
            MonthDay.class,
            OffsetDateTime.class,
            OffsetTime.class,
            Period.class,
            Year.class,
            YearMonth.class,
            ZonedDateTime.class);

    /** Collections of libraries for which one of the JDK's can stand in. */
    private static final List<String> PLAIN_CONTAINERS =
            List.of("com.google.common.collect.", "kotlin.collections.", "org.hibernate.collection.");

    enum Purpose {
        /** The order of sets and maps does not count, and neither do transient fields. */
        KEY,
        /** Everything counts. */
        COMPARISON
    }

    private final Purpose purpose;
    private final Set<Class<?>> classes = new LinkedHashSet<>();
    private int objects;

    CanonicalText(Purpose purpose) {
        this.purpose = purpose;
    }

    String of(Object value) throws NotCacheableException {
        try {
            return text(value, 0);
        } catch (RuntimeException e) {
            throw new NotCacheableException("reading it threw " + e.getClass().getName(), e);
        }
    }

    /** The classes that were written field by field. */
    Set<Class<?>> classes() {
        return classes;
    }

    private String text(Object value, int depth) throws NotCacheableException {
        objects++;
        if (depth > MAX_DEPTH || objects > MAX_OBJECTS) {
            throw new NotCacheableException("it refers to itself, or is too deep or too large");
        }
        if (value == null) {
            return "null";
        }
        String scalar = scalar(value);
        if (scalar != null) {
            return scalar;
        }
        if (value instanceof Optional<?> optional) {
            return "Optional(" + text(optional.orElse(null), depth + 1) + ")";
        }
        if (value.getClass().isArray()) {
            return value.getClass().getTypeName() + "(" + elements(value, depth) + ")";
        }
        if (value instanceof Set<?> set) {
            return "Set(" + unordered(texts(set, depth)) + ")" + beyondElements(value, depth);
        }
        if (value instanceof List<?> || value instanceof Collection<?> && Fields.isJdk(value.getClass())) {
            return "[" + String.join(",", texts((Collection<?>) value, depth)) + "]" + beyondElements(value, depth);
        }
        if (value instanceof Map<?, ?> map) {
            List<String> entries = new ArrayList<>();
            for (Map.Entry<?, ?> entry : map.entrySet()) {
                entries.add(text(entry.getKey(), depth + 1) + "=" + text(entry.getValue(), depth + 1));
            }
            return "Map(" + unordered(entries) + ")" + beyondElements(value, depth);
        }
        return fields(value, depth);
    }

    /** What else a copy of a collection or map needs to behave like it: how it compares keys, and its own fields. */
    private String beyondElements(Object container, int depth) throws NotCacheableException {
        if (purpose == Purpose.KEY) {
            return "";
        }
        Class<?> type = container.getClass();
        if (container instanceof IdentityHashMap<?, ?>
                || container instanceof SortedMap<?, ?> map && map.comparator() != null
                || container instanceof SortedSet<?> set && set.comparator() != null) {
            throw new NotCacheableException("JSON does not restore how a " + type.getName() + " compares its keys");
        }
        if (Fields.isJdk(type) || PLAIN_CONTAINERS.stream().anyMatch(type.getName()::startsWith)) {
            return "";
        }
        List<String> fields = new ArrayList<>();
        try {
            for (Field field : Fields.of(type)) {
                if (!Fields.isJdk(field.getDeclaringClass())) {
                    fields.add(text(Fields.read(field, container), depth + 1));
                }
            }
        } catch (NotCacheableException e) {
            throw new NotCacheableException("JSON does not restore the fields of " + type.getName(), e);
        }
        return type.getName() + "{" + String.join(",", fields) + "}";
    }

    /** Returns null for an object that consists of others. */
    private static String scalar(Object value) {
        Class<?> type = value.getClass();
        if (value instanceof String string) {
            return quote(string);
        }
        if (value instanceof Integer || value instanceof Boolean) {
            return value.toString();
        }
        if (value instanceof Long) {
            return value + "L";
        }
        if (SPECIFIED.contains(type)) {
            return named(type.getSimpleName(), value.toString());
        }
        if (value instanceof Enum<?> constant) {
            return constant.getDeclaringClass().getName() + "." + constant.name();
        }
        // The decimal text of floating-point numbers changed in Java 19.
        if (value instanceof Double number) {
            return named("Double", Double.toHexString(number));
        }
        if (value instanceof Float number) {
            return named("Float", Float.toHexString(number));
        }
        if (value instanceof Character character) {
            return named("Character", character.toString());
        }
        if (value instanceof byte[] bytes) {
            return named("Bytes", HexFormat.of().formatHex(bytes));
        }
        if (value instanceof ZoneId zone) {
            return named("ZoneId", zone.getId());
        }
        if (value instanceof Locale locale) {
            return named("Locale", locale.toLanguageTag() + " " + locale);
        }
        if (type == Timestamp.class) {
            return named("Timestamp", ((Timestamp) value).toInstant().toString());
        }
        if (value instanceof Date date && Fields.isJdk(type)) {
            return named(type.getName(), Long.toString(date.getTime()));
        }
        if (value instanceof Class<?> named) {
            return named("Class", named.getName());
        }
        if (value instanceof Method method) {
            return named("Method", method.toString());
        }
        return null;
    }

    private String fields(Object value, int depth) throws NotCacheableException {
        Class<?> type = value.getClass();
        if (type.isHidden() || type.isAnonymousClass() || Proxy.isProxyClass(type)) {
            throw new NotCacheableException("it has a lambda, a proxy or an object of an anonymous class");
        }
        if (Fields.isJdk(type)) {
            throw new NotCacheableException(type.getName() + " is not a known value type");
        }
        classes.add(type);
        List<String> fields = new ArrayList<>();
        for (Field field : Fields.of(type)) {
            if (purpose == Purpose.KEY && Fields.isTransient(field)) {
                if (Fields.serializesItself(type)) {
                    throw new NotCacheableException(type.getName() + " may keep its content in transient fields");
                }
                continue;
            }
            Object content = Fields.read(field, value);
            if (type == SimpleKey.class && content instanceof Object[] arguments) {
                return "(" + elements(arguments, depth) + ")";
            }
            fields.add(field.getName() + "=" + text(content, depth + 1));
        }
        return type.getName() + "{" + String.join(",", fields) + "}";
    }

    private String elements(Object array, int depth) throws NotCacheableException {
        List<String> texts = new ArrayList<>();
        for (int i = 0; i < Array.getLength(array); i++) {
            texts.add(text(Array.get(array, i), depth + 1));
        }
        return String.join(",", texts);
    }

    private List<String> texts(Collection<?> elements, int depth) throws NotCacheableException {
        List<String> texts = new ArrayList<>();
        for (Object element : elements) {
            texts.add(text(element, depth + 1));
        }
        return texts;
    }

    private String unordered(List<String> texts) {
        if (purpose == Purpose.KEY) {
            Collections.sort(texts);
        }
        return String.join(",", texts);
    }

    private static String named(String type, String text) {
        return type + "(" + quote(text) + ")";
    }

    /** Escapes surrogates too, because a lone one has no UTF-8. */
    static String quote(String text) {
        StringBuilder quoted = new StringBuilder(text.length() + 2).append('"');
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            if (c == '"' || c == '\\' || c < ' ' || Character.isSurrogate(c)) {
                quoted.append("\\u").append(HexFormat.of().toHexDigits(c));
            } else {
                quoted.append(c);
            }
        }
        return quoted.append('"').toString();
    }
}
