// Intercepts the calls to a RedisCacheManager, including those that a subclass makes to itself.
package dev.groupcache.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.cglib.proxy.Enhancer;
import org.springframework.cglib.proxy.Factory;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.objenesis.SpringObjenesis;
import org.springframework.util.ReflectionUtils;

/** The proxy is a subclass, so that the bean can still be injected by its own type. */
final class ManagerProxy {
    interface Handler {
        Object handle(Method method, Object[] arguments, EnclosingLoads.Body<Object, Throwable> call) throws Throwable;
    }

    private ManagerProxy() {}

    static Object of(Object manager, Handler handler) {
        if (hasOwnMethods(manager.getClass()) && !AopUtils.isAopProxy(manager)) {
            return copyOf(manager, handler);
        }
        ProxyFactory factory = new ProxyFactory(manager);
        factory.setProxyTargetClass(true);
        factory.addAdvice(
                (MethodInterceptor) call -> handler.handle(call.getMethod(), call.getArguments(), call::proceed));
        return factory.getProxy();
    }

    private static boolean hasOwnMethods(Class<?> type) {
        return Arrays.stream(ReflectionUtils.getAllDeclaredMethods(type))
                .filter(method ->
                        !Modifier.isPrivate(method.getModifiers()) && !Modifier.isStatic(method.getModifiers()))
                .anyMatch(method -> ReflectionUtils.findMethod(
                                RedisCacheManager.class, method.getName(), method.getParameterTypes())
                        == null);
    }

    /** A proxy that delegates would miss {@code this.getCache}, so this one takes over the manager's fields. */
    private static Object copyOf(Object manager, Handler handler) {
        Enhancer enhancer = new Enhancer();
        enhancer.setSuperclass(manager.getClass());
        enhancer.setCallbackType(org.springframework.cglib.proxy.MethodInterceptor.class);
        Class<?> subclass = enhancer.createClass();
        Factory copy = (Factory) new SpringObjenesis().newInstance(subclass);
        ReflectionUtils.doWithFields(
                manager.getClass(),
                field -> {
                    ReflectionUtils.makeAccessible(field);
                    field.set(copy, field.get(manager));
                },
                field -> !Modifier.isStatic(field.getModifiers()));
        // An override of getCache may call itself with another name, and decorate the result.
        ThreadLocal<Boolean> isInGetCache = ThreadLocal.withInitial(() -> false);
        copy.setCallback(0, (org.springframework.cglib.proxy.MethodInterceptor) (self, method, arguments, original) -> {
            if (isInGetCache.get()) {
                return original.invokeSuper(self, arguments);
            }
            return handler.handle(method, arguments, () -> {
                isInGetCache.set(isGetCache(method));
                try {
                    return original.invokeSuper(self, arguments);
                } finally {
                    isInGetCache.remove();
                }
            });
        });
        return copy;
    }

    static boolean isGetCache(Method method) {
        return method.getName().equals("getCache")
                && method.getParameterCount() == 1
                && method.getParameterTypes()[0] == String.class;
    }
}
