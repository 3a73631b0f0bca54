// Java serialization, restricted to allowed classes and to values that it keeps exactly.
package dev.groupcache.spring;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.Externalizable;
import java.io.IOException;
import java.io.NotSerializableException;
import java.io.ObjectInputFilter;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.io.ObjectStreamClass;
import java.io.OutputStream;
import java.io.Serializable;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.springframework.core.ResolvableType;
import org.springframework.util.ReflectionUtils;

final class JavaFormat implements ValueFormat {
    /** Keeps the reader well within a thread's stack. */
    private static final int MAX_DEPTH = 200;

    /** A hash table has up to this many slots for each entry, and an entry takes at least a byte. */
    private static final int MAX_ELEMENTS_PER_BYTE = 8;

    /** The fields that serialization leaves out, and that their class does not restore. */
    private static final ClassValue<List<Field>> DROPPED = new ClassValue<>() {
        @Override
        protected List<Field> computeValue(Class<?> type) {
            List<Field> dropped = new ArrayList<>();
            if (restoresItself(type)) {
                return dropped;
            }
            for (Field field : Fields.of(type)) {
                Class<?> owner = field.getDeclaringClass();
                boolean written = Serializable.class.isAssignableFrom(owner) && !Fields.isTransient(field);
                if (!written && !Fields.isJdk(owner) && !isContainerState(field)) {
                    dropped.add(field);
                }
            }
            return dropped;
        }
    };

    private final AllowedClasses allowed;

    JavaFormat(AllowedClasses allowed) {
        this.allowed = allowed;
    }

    @Override
    public byte tag() {
        return 'J';
    }

    @Override
    public byte[] write(Object value, ResolvableType declared) throws IOException, ClassNotFoundException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        Writer writer = new Writer(bytes);
        try {
            writer.writeObject(value);
            writer.flush();
        } catch (NotSerializableException e) {
            throw new NotCacheableException(
                    e.getMessage() + " is not Serializable. Make it so, or set groupcache.format=json", e);
        }
        if (writer.loss != null) {
            throw writer.loss;
        }
        allowed.check(writer.classes);
        byte[] data = bytes.toByteArray();
        new TrialReader(new ByteArrayInputStream(data), allowed).verify();
        return data;
    }

    @Override
    public Object read(ByteArrayInputStream data) throws IOException, ClassNotFoundException {
        return new Reader(data, allowed).readObject();
    }

    private static boolean restoresItself(Class<?> type) {
        if (Externalizable.class.isAssignableFrom(type)) {
            return true;
        }
        return ReflectionUtils.findMethod(type, "readResolve") != null
                || ReflectionUtils.findMethod(type, "readObject", ObjectInputStream.class) != null;
    }

    /** A collection is its elements. Its transient fields are views, or the session that has loaded it. */
    private static boolean isContainerState(Field field) {
        Class<?> owner = field.getDeclaringClass();
        return Collection.class.isAssignableFrom(owner)
                || Map.class.isAssignableFrom(owner)
                || owner.getName().startsWith("org.hibernate.collection.");
    }

    private static final class Writer extends ObjectOutputStream {
        private final List<Class<?>> classes = new ArrayList<>();

        /** Not thrown by a hook, because the stream would then serialize the exception through the same hooks. */
        private NotCacheableException loss;

        Writer(OutputStream out) throws IOException {
            super(out);
            enableReplaceObject(true);
        }

        /** A fixed serialVersionUID would let a new field be read as null. */
        @Override
        protected void annotateClass(Class<?> type) throws IOException {
            classes.add(type);
            if (!Fields.isJdk(type)) {
                writeLong(Fields.fingerprint(type));
            }
        }

        @Override
        protected Object replaceObject(Object object) {
            try {
                checkState(object);
            } catch (NotCacheableException e) {
                loss = e;
            }
            return object;
        }

        private static void checkState(Object object) throws NotCacheableException {
            // A loaded proxy writes its entity instead. The copy of this one would fail at its first use.
            if (object.getClass().getName().startsWith("org.hibernate.proxy.")) {
                throw new NotCacheableException("it has a lazy reference that is not loaded");
            }
            for (Field field : DROPPED.get(object.getClass())) {
                Object blank = Array.get(Array.newInstance(field.getType(), 1), 0);
                if (!Objects.equals(blank, Fields.read(field, object))) {
                    throw new NotCacheableException("serialization would drop the field "
                            + field.getDeclaringClass().getName() + "." + field.getName());
                }
            }
        }
    }

    private static class Reader extends ObjectInputStream {
        private final AllowedClasses allowed;

        Reader(ByteArrayInputStream data, AllowedClasses allowed) throws IOException {
            super(data);
            this.allowed = allowed;
            long maxElements = (long) data.available() * MAX_ELEMENTS_PER_BYTE;
            ObjectInputFilter limits = info -> info.depth() > MAX_DEPTH || info.arrayLength() > maxElements
                    ? ObjectInputFilter.Status.REJECTED
                    : ObjectInputFilter.Status.UNDECIDED;
            // A filter of the whole JVM still applies.
            setObjectInputFilter(ObjectInputFilter.merge(limits, getObjectInputFilter()));
        }

        @Override
        protected Class<?> resolveClass(ObjectStreamClass description) throws IOException, ClassNotFoundException {
            Class<?> type = allowed.load(description.getName());
            if (!Fields.isJdk(type) && readLong() != Fields.fingerprint(type)) {
                throw new NotCacheableException("the fields of " + type.getName() + " have changed");
            }
            return type;
        }

        @Override
        protected Class<?> resolveProxyClass(String[] interfaces) throws IOException {
            throw new NotCacheableException("it has a dynamic proxy");
        }
    }

    /** Reads a value that was just written, and finds lazy collections, whose copies fail at their first use. */
    private static final class TrialReader extends Reader {
        private final List<Object> objects = new ArrayList<>();

        TrialReader(ByteArrayInputStream data, AllowedClasses allowed) throws IOException {
            super(data, allowed);
            enableResolveObject(true);
        }

        @Override
        protected Object resolveObject(Object object) {
            objects.add(object);
            return object;
        }

        void verify() throws IOException, ClassNotFoundException {
            readObject();
            try {
                for (Object object : objects) {
                    if (object instanceof Collection<?> collection) {
                        collection.iterator();
                    } else if (object instanceof Map<?, ?> map) {
                        map.keySet().iterator();
                    }
                }
            } catch (RuntimeException e) {
                throw new NotCacheableException("it has a lazy collection that is not loaded", e);
            }
        }
    }
}
