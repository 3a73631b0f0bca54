// Decides by name which classes a cached value may consist of.
package dev.groupcache.spring;

import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.springframework.util.ClassUtils;

final class AllowedClasses {
    private static final List<String> JDK_PACKAGES =
            List.of("java.math.", "java.time.", "java.util.concurrent.atomic.");

    /** With their nested classes. Not whole packages, which have classes that act when they are read, such as URL. */
    private static final Set<String> JDK_CLASSES = Set.of(
            "java.lang.Boolean",
            "java.lang.Byte",
            "java.lang.Character",
            "java.lang.Double",
            "java.lang.Enum",
            "java.lang.Float",
            "java.lang.Integer",
            "java.lang.Long",
            "java.lang.Number",
            "java.lang.Object",
            "java.lang.Short",
            "java.lang.String",
            "java.net.URI",
            "java.sql.Date",
            "java.sql.Time",
            "java.sql.Timestamp",
            "java.util.AbstractMap",
            "java.util.ArrayDeque",
            "java.util.ArrayList",
            "java.util.Arrays",
            "java.util.BitSet",
            "java.util.CollSer",
            "java.util.Collection",
            "java.util.Collections",
            "java.util.Currency",
            "java.util.Date",
            "java.util.EnumMap",
            "java.util.EnumSet",
            "java.util.HashMap",
            "java.util.HashSet",
            "java.util.LinkedHashMap",
            "java.util.LinkedHashSet",
            "java.util.LinkedList",
            "java.util.List",
            "java.util.Locale",
            "java.util.Map",
            "java.util.Set",
            "java.util.TreeMap",
            "java.util.TreeSet",
            "java.util.UUID",
            "java.util.Vector",
            "java.util.concurrent.ConcurrentHashMap",
            "java.util.concurrent.CopyOnWriteArrayList",
            "java.util.concurrent.CopyOnWriteArraySet",
            // ConcurrentHashMap writes these.
            "java.util.concurrent.locks.AbstractOwnableSynchronizer",
            "java.util.concurrent.locks.AbstractQueuedSynchronizer",
            "java.util.concurrent.locks.ReentrantLock");

    private static final Pattern ARRAY = Pattern.compile("\\[+(?:[BCDFIJSZ]|L([^;\\[]+);)");

    private final List<String> prefixes = new ArrayList<>(JDK_PACKAGES);
    private final ClassLoader loader;
    // Asking the class loader costs a quarter of reading a small value.
    private final Map<String, Class<?>> loaded = new ConcurrentHashMap<>();

    /** Each package includes its subpackages. */
    AllowedClasses(Collection<String> packages, ClassLoader loader) {
        for (String name : packages) {
            if (name.contains("*") || name.endsWith(".")) {
                throw new IllegalArgumentException("groupcache.allowed-packages has '" + name
                        + "'. Give plain names such as com.example, which include their subpackages");
            }
            prefixes.add(name + ".");
        }
        this.loader = loader;
    }

    List<String> prefixes() {
        return prefixes;
    }

    boolean allows(String className) {
        if (className.startsWith("[")) {
            return allowsArray(className);
        }
        int nested = className.indexOf('$');
        if (JDK_CLASSES.contains(nested < 0 ? className : className.substring(0, nested))) {
            return true;
        }
        return prefixes.stream().anyMatch(className::startsWith);
    }

    private boolean allowsArray(String className) {
        Matcher array = ARRAY.matcher(className);
        if (!array.matches()) {
            return false;
        }
        String element = array.group(1);
        if (element == null) {
            return true;
        }
        return element.equals("java.io.Serializable") || element.equals("java.lang.Comparable") || allows(element);
    }

    /** Names all missing packages at once, so that one change of the property is enough. */
    void check(Collection<Class<?>> classes) throws NotCacheableException {
        Set<String> missing = new TreeSet<>();
        for (Class<?> type : classes) {
            if (loaded.containsKey(type.getName()) || allows(type.getName())) {
                continue;
            }
            if (Fields.isJdk(type)) {
                throw new NotCacheableException(type.getName() + " is not among the JDK's value types");
            }
            missing.add(type.getPackageName());
        }
        if (!missing.isEmpty()) {
            throw new NotCacheableException("it has classes from outside the application. To allow them, add "
                    + String.join(",", missing) + " to groupcache.allowed-packages");
        }
    }

    /** Checks the name first, so that no other class is even loaded. */
    Class<?> load(String className) throws NotCacheableException, ClassNotFoundException {
        Class<?> known = loaded.get(className);
        if (known != null) {
            return known;
        }
        if (!allows(className)) {
            throw new NotCacheableException("it has a class that is not allowed");
        }
        Class<?> type = ClassUtils.forName(className, loader);
        // A class has several spellings, with which entries could fill the map.
        loaded.put(type.getName(), type);
        return type;
    }
}
