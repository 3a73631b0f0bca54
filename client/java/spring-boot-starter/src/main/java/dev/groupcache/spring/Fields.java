// The instance fields of classes, and a fingerprint that changes with them.
package dev.groupcache.spring;

import java.io.Externalizable;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.UUID;

final class Fields {
    private static final ClassValue<List<Field>> FIELDS = new ClassValue<>() {
        @Override
        protected List<Field> computeValue(Class<?> type) {
            List<Field> fields = new ArrayList<>();
            for (Class<?> owner = type; owner != null; owner = owner.getSuperclass()) {
                Field[] declared = owner.getDeclaredFields();
                Arrays.sort(declared, Comparator.comparing(Field::getName));
                for (Field field : declared) {
                    if (!Modifier.isStatic(field.getModifiers())) {
                        fields.add(field);
                    }
                }
            }
            return List.copyOf(fields);
        }
    };

    private static final ClassValue<Long> FINGERPRINTS = new ClassValue<>() {
        @Override
        protected Long computeValue(Class<?> type) {
            StringBuilder text = new StringBuilder();
            for (Field field : of(type)) {
                if (!isJdk(field.getDeclaringClass()) && !field.isSynthetic()) {
                    text.append(isTransient(field) ? "transient " : "");
                    text.append(field.getGenericType().getTypeName());
                    text.append(' ').append(field.getName()).append(';');
                }
            }
            byte[] bytes = text.toString().getBytes(StandardCharsets.UTF_8);
            return UUID.nameUUIDFromBytes(bytes).getLeastSignificantBits();
        }
    };

    private static final ClassValue<Boolean> SERIALIZES_ITSELF = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            for (Class<?> owner = type; owner != null; owner = owner.getSuperclass()) {
                for (Method method : owner.getDeclaredMethods()) {
                    if (method.getName().equals("writeObject")
                            || method.getName().equals("writeReplace")) {
                        return true;
                    }
                }
            }
            return Externalizable.class.isAssignableFrom(type);
        }
    };

    private Fields() {}

    /** The transient fields of such a class can be its content, as in Guava's multimaps, and not just derived. */
    static boolean serializesItself(Class<?> type) {
        return SERIALIZES_ITSELF.get(type);
    }

    /** Includes those of superclasses, in an order that is the same in every process. */
    static List<Field> of(Class<?> type) {
        return FIELDS.get(type);
    }

    /** Leaves out the JDK's fields, so that processes with different JDKs share values. */
    static long fingerprint(Class<?> type) {
        return FINGERPRINTS.get(type);
    }

    static boolean isJdk(Class<?> type) {
        ClassLoader loader = type.getClassLoader();
        return loader == null || loader == ClassLoader.getPlatformClassLoader();
    }

    static boolean isTransient(Field field) {
        return Modifier.isTransient(field.getModifiers());
    }

    static Object read(Field field, Object object) throws NotCacheableException {
        try {
            field.trySetAccessible();
            return field.get(object);
        } catch (IllegalAccessException e) {
            throw new NotCacheableException("the fields of " + object.getClass().getName() + " cannot be read", e);
        }
    }
}
