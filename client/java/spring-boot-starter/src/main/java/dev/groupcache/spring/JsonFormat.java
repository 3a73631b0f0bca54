// JSON, after a header with the value's type and the fingerprints of its classes.
package dev.groupcache.spring;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.springframework.core.ResolvableType;

final class JsonFormat implements ValueFormat {
    /** Jackson 2 or 3, which share no types. */
    interface Mapper {
        byte[] write(Object value, Type type) throws IOException;

        Object read(byte[] json, Type type) throws IOException;
    }

    private final AllowedClasses allowed;
    private final Mapper mapper;

    JsonFormat(AllowedClasses allowed, Mapper mapper) {
        this.allowed = allowed;
        this.mapper = mapper;
    }

    @Override
    public byte tag() {
        return 'T';
    }

    @Override
    public byte[] write(Object value, ResolvableType declared) throws IOException, ClassNotFoundException {
        CanonicalText original = new CanonicalText(CanonicalText.Purpose.COMPARISON);
        String expected = original.of(value);
        ResolvableType type = typeOf(value, declared);
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        DataOutputStream out = new DataOutputStream(bytes);
        List<Class<?>> classes = new ArrayList<>(original.classes());
        out.writeInt(classes.size());
        for (Class<?> used : classes) {
            out.writeUTF(used.getName());
            out.writeLong(Fields.fingerprint(used));
        }
        writeType(out, type, classes);
        allowed.check(classes);
        out.write(mapper.write(value, type.getType()));
        byte[] data = bytes.toByteArray();
        Object copy = read(new ByteArrayInputStream(data));
        if (!expected.equals(new CanonicalText(CanonicalText.Purpose.COMPARISON).of(copy))) {
            throw new NotCacheableException("JSON does not restore all of " + type);
        }
        return data;
    }

    @Override
    public Object read(ByteArrayInputStream data) throws IOException, ClassNotFoundException {
        DataInputStream in = new DataInputStream(data);
        for (int left = in.readInt(); left > 0; left--) {
            Class<?> used = allowed.load(in.readUTF());
            if (in.readLong() != Fields.fingerprint(used)) {
                throw new NotCacheableException("the fields of " + used.getName() + " have changed");
            }
        }
        ResolvableType type = readType(in);
        return mapper.read(in.readAllBytes(), type.getType());
    }

    /** An object does not know its type arguments, so those come from the method. */
    private static ResolvableType typeOf(Object value, ResolvableType declared) {
        Class<?> type = value instanceof Enum<?> constant ? constant.getDeclaringClass() : value.getClass();
        if (type.getTypeParameters().length == 0) {
            return ResolvableType.forClass(type);
        }
        if (declared.hasGenerics()) {
            return resolve(declared);
        }
        for (Class<?> container : List.of(List.class, Set.class, Map.class)) {
            if (container.isInstance(value)) {
                return resolve(ResolvableType.forClass(container));
            }
        }
        return resolve(ResolvableType.forClass(type));
    }

    /** Replaces type variables and wildcards with classes. */
    private static ResolvableType resolve(ResolvableType type) {
        ResolvableType[] arguments = new ResolvableType[type.toClass().getTypeParameters().length];
        for (int i = 0; i < arguments.length; i++) {
            arguments[i] = resolve(type.getGeneric(i));
        }
        return withArguments(type.toClass(), arguments);
    }

    private static ResolvableType withArguments(Class<?> raw, ResolvableType[] arguments) {
        if (arguments.length == 0) {
            return ResolvableType.forClass(raw);
        }
        return ResolvableType.forClassWithGenerics(raw, arguments);
    }

    private static void writeType(DataOutputStream out, ResolvableType type, List<Class<?>> classes)
            throws IOException {
        classes.add(type.toClass());
        out.writeUTF(type.toClass().getName());
        for (ResolvableType argument : type.getGenerics()) {
            writeType(out, argument, classes);
        }
    }

    private ResolvableType readType(DataInputStream in) throws IOException, ClassNotFoundException {
        Class<?> raw = allowed.load(in.readUTF());
        ResolvableType[] arguments = new ResolvableType[raw.getTypeParameters().length];
        for (int i = 0; i < arguments.length; i++) {
            arguments[i] = readType(in);
        }
        return withArguments(raw, arguments);
    }
}
