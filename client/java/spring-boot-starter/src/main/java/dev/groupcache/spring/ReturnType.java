// How a method returns the value that is cached.
package dev.groupcache.spring;

import java.lang.reflect.Method;
import java.lang.reflect.TypeVariable;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.springframework.core.KotlinDetector;
import org.springframework.core.MethodParameter;
import org.springframework.core.ReactiveAdapter;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.ResolvableType;
import org.springframework.util.ClassUtils;

/**
 * How a method returns the value that is cached.
 *
 * @param adapter null unless the method is reactive
 */
record ReturnType(Kind kind, ResolvableType value, ReactiveAdapter adapter) {
    static final ReturnType ANY = new ReturnType(Kind.PLAIN, ResolvableType.NONE, null);

    private static final boolean REACTOR =
            ClassUtils.isPresent("reactor.core.publisher.Mono", ReturnType.class.getClassLoader());

    enum Kind {
        PLAIN,
        OPTIONAL,
        FUTURE,
        REACTIVE
    }

    static ReturnType of(Method method, Class<?> targetClass) {
        if (REACTOR && KotlinDetector.isSuspendingFunction(method)) {
            // Spring's proxy turns a suspending function into a Mono, or a Flux for a Flow.
            ReactiveAdapter declared = adapter(new MethodParameter(method, -1).getParameterType());
            boolean flow = declared != null && declared.isMultiValue();
            return new ReturnType(Kind.REACTIVE, ResolvableType.NONE, ReactiveCalls.reactorAdapter(flow));
        }
        return of(ResolvableType.forMethodReturnType(method, targetClass));
    }

    private static ReturnType of(ResolvableType type) {
        Class<?> raw = type.toClass();
        if (raw == Optional.class) {
            return new ReturnType(Kind.OPTIONAL, type.getGeneric(0), null);
        }
        if (raw == CompletableFuture.class || raw == CompletionStage.class) {
            return new ReturnType(Kind.FUTURE, type.getGeneric(0), null);
        }
        ReactiveAdapter adapter = adapter(raw);
        if (adapter == null) {
            return new ReturnType(Kind.PLAIN, type, null);
        }
        ResolvableType element = type.getGeneric(0);
        if (adapter.isMultiValue()) {
            return new ReturnType(Kind.REACTIVE, ResolvableType.forClassWithGenerics(List.class, element), adapter);
        }
        return new ReturnType(Kind.REACTIVE, element, adapter);
    }

    static ReactiveAdapter adapter(Class<?> type) {
        return REACTOR ? ReactiveAdapterRegistry.getSharedInstance().getAdapter(type) : null;
    }

    /** As in Spring, a method that returns an Optional shares entries with one that returns its content. */
    Object unwrap(Object result) {
        return kind == Kind.OPTIONAL && result instanceof Optional<?> optional ? optional.orElse(null) : result;
    }

    Object wrap(Object cached) {
        return kind == Kind.OPTIONAL ? Optional.ofNullable(cached) : cached;
    }

    /** As in Spring, a Flux can read the entry of a method that returns one element, or any collection. */
    Object convert(Object cached) {
        if (adapter == null || !adapter.isMultiValue()) {
            return unwrap(cached);
        }
        List<Object> elements = new ArrayList<>();
        if (cached instanceof Iterable<?> iterable) {
            iterable.forEach(elements::add);
        } else if (cached != null) {
            elements.add(cached);
        }
        return elements;
    }

    boolean accepts(Object cached) {
        return fits(cached, value);
    }

    /**
     * Whether the method's proxy can return it. An application's serializer may return maps for the elements of a
     * list, or an Integer for a long, which works on Redis.
     */
    boolean acceptsAfterErasure(Object cached) {
        return kind != Kind.PLAIN
                || cached == null
                || value.getType() instanceof TypeVariable<?>
                || value.toClass().isPrimitive()
                || value.toClass().isInstance(cached);
    }

    /** Another build's method may have returned another type. One element stands for all of a collection. */
    private static boolean fits(Object value, ResolvableType expected) {
        Class<?> raw = expected.toClass();
        if (raw == void.class || raw == Object.class) {
            return true;
        }
        if (!ClassUtils.isAssignableValue(raw, value)) {
            return false;
        }
        if (value instanceof Collection<?> elements && !elements.isEmpty()) {
            return fits(elements.iterator().next(), expected.asCollection().getGeneric(0));
        }
        if (value instanceof Map<?, ?> map && !map.isEmpty()) {
            return fits(map.values().iterator().next(), expected.asMap().getGeneric(1));
        }
        return true;
    }
}
