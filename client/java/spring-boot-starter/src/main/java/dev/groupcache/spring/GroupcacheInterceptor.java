// Replaces Spring's cache interceptor, whose put cannot tell the result of a miss from a @CachePut.
package dev.groupcache.spring;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CacheOperationInvocationContext;
import org.springframework.cache.interceptor.CacheResolver;
import org.springframework.cache.interceptor.CacheableOperation;
import org.springframework.cache.interceptor.SimpleCacheResolver;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.core.MethodClassKey;
import org.springframework.core.ReactiveAdapter;
import org.springframework.expression.EvaluationException;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Spring still resolves the caches and evaluates the expressions, and runs the calls that use no cache of ours. */
@SuppressWarnings("serial")
final class GroupcacheInterceptor extends CacheInterceptor {
    /** Makes an expression throw if it uses {@code #result}. Spring has no public way to do that. */
    private static final Object RESULT_UNAVAILABLE = resultUnavailable();

    /** The attribute of an invocation that has its call, unless the method is reactive. */
    private static final String CALL = CachedCall.class.getName();

    /** The attribute of an invocation that {@link #beforeTransaction} has taken over. */
    private static final String MOVED = CALL + ".moved";

    private static final String UNSHARED_LOADS = "callers of a @Transactional method do not share loads, because its"
            + " transaction advice is ordered before the cache advice. To share them, order the cache advice before"
            + " that, but after any access check";

    private final BeanFactory beans;
    private final Map<MethodClassKey, ReturnType> returnTypes = new ConcurrentHashMap<>();
    private Scopes scopes;
    private Execution async;
    private volatile boolean ready;

    GroupcacheInterceptor(CacheInterceptor original, BeanFactory beans) {
        this.beans = beans;
        configure(original::getErrorHandler, original::getKeyGenerator, original::getCacheResolver, null);
        setCacheOperationSource(original.getCacheOperationSource());
        setBeanFactory(beans);
    }

    @Override
    public void afterSingletonsInstantiated() {
        super.afterSingletonsInstantiated();
        scopes = beans.getBean(Scopes.class);
        async = beans.getBean(Execution.class);
        ready = true;
        if (getCacheResolver() instanceof SimpleCacheResolver resolver
                && !(resolver.getCacheManager() instanceof GroupcacheCacheManager)
                && !beans.getBean(AdoptionInstaller.class).hasAdopted(resolver.getCacheManager())) {
            String manager = resolver.getCacheManager().getClass().getName();
            logger.warn("The default cache manager is the application's " + manager + ", so its caches do not use"
                    + " groupcache. For a RedisCacheManager, set groupcache.adopt, which keeps its key prefixes, TTLs"
                    + " and serializers. With cacheManager=groupcacheCacheManager in annotations, they do not apply, so"
                    + " the keys must name the tenant. Do not move a cache that is the only store of its values");
        }
    }

    @Override
    public Object invoke(MethodInvocation invocation) throws Throwable {
        if (((ProxyMethodInvocation) invocation).getUserAttribute(MOVED) != null) {
            return proceedAndPrepareFill(invocation);
        }
        List<Operation> annotations = annotations(invocation);
        return usesGroupcache(annotations) ? run(invocation, annotations) : super.invoke(invocation);
    }

    private Object run(MethodInvocation invocation, List<Operation> annotations) throws Throwable {
        Class<?> targetClass = AopProxyUtils.ultimateTargetClass(invocation.getThis());
        Method method = invocation.getMethod();
        ReturnType type = returnTypes.computeIfAbsent(
                new MethodClassKey(method, targetClass), key -> ReturnType.of(method, targetClass));
        Operations operations = new Operations(annotations, type, getErrorHandler());
        if (type.kind() == ReturnType.Kind.REACTIVE) {
            // An invocation can proceed only once, but a publisher can have many subscriptions.
            ProxyMethodInvocation original = (ProxyMethodInvocation) invocation;
            return new ReactiveCalls(scopes, async)
                    .run(operations, () -> original.invocableClone().proceed());
        }
        Scope scope = scopes.current();
        CachedCall call = new CachedCall(operations, scope, EnclosingLoads.current(), scopes);
        ((ProxyMethodInvocation) invocation).setUserAttribute(CALL, call);
        if (type.kind() == ReturnType.Kind.FUTURE) {
            return FutureCalls.run(call, invocation::proceed, scope.lookups(async), async);
        }
        return runBlocking(call, invocation, type);
    }

    /** The put after a miss is no change, so it must not evict what the processes of another stage have cached. */
    @Override
    protected Collection<? extends Cache> getCaches(
            CacheOperationInvocationContext<CacheOperation> context, CacheResolver resolver) {
        boolean isRead = context.getOperation() instanceof CacheableOperation;
        List<Cache> caches = new ArrayList<>(1);
        for (Cache resolved : super.getCaches(context, resolver)) {
            Cache cache = AdoptedCache.unwrap(resolved);
            caches.add(isRead && cache instanceof MigratingCache migrating ? migrating.primary() : cache);
        }
        return caches;
    }

    /** Runs a call before its transaction begins. One that uses any other cache keeps the application's order. */
    MethodInterceptor beforeTransaction() {
        return invocation -> {
            List<Operation> annotations = annotations(invocation);
            if (annotations.isEmpty() || !annotations.stream().allMatch(Operation::usesOnlyGroupcache)) {
                return invocation.proceed();
            }
            ((ProxyMethodInvocation) invocation).setUserAttribute(MOVED, true);
            return run(invocation, annotations);
        };
    }

    /** The advice for methods whose cache advice has to stay inside their transaction. */
    MethodInterceptor unsharedLoadWarning() {
        return invocation -> {
            for (Operation annotation : annotations(invocation)) {
                for (Cache cache : annotation.caches()) {
                    if (annotation.getOperation() instanceof CacheableOperation
                            && cache instanceof GroupcacheCache ours) {
                        ours.store().counts().warnOnce(UNSHARED_LOADS);
                    }
                }
            }
            return invocation.proceed();
        };
    }

    /** The advice that runs inside a method's own transaction. */
    MethodInterceptor beforeCommit() {
        return invocation -> evictAtCommit(invocation, invocation.proceed());
    }

    /** The application expects {@code unless} and its serializer to run here, where they can load lazy associations. */
    private static Object proceedAndPrepareFill(MethodInvocation invocation) throws Throwable {
        Object result = invocation.proceed();
        if (((ProxyMethodInvocation) invocation).getUserAttribute(CALL) instanceof CachedCall call) {
            if (isFinal(result)) {
                call.prepareFill(result);
            } else if (result instanceof CompletableFuture<?> future
                    && future.isDone()
                    && !future.isCompletedExceptionally()) {
                call.prepareFill(future.join());
            }
        }
        return evictAtCommit(invocation, result);
    }

    private static Object evictAtCommit(MethodInvocation invocation, Object result) {
        if (isFinal(result) && ((ProxyMethodInvocation) invocation).getUserAttribute(CALL) instanceof CachedCall call) {
            call.evictAtCommit(result);
        }
        return result;
    }

    private static boolean isFinal(Object result) {
        return result == null
                || !(result instanceof CompletableFuture<?>) && ReturnType.adapter(result.getClass()) == null;
    }

    private Object runBlocking(CachedCall call, MethodInvocation invocation, ReturnType type) throws Throwable {
        try {
            Optional<Cache.ValueWrapper> hit = Execution.result(call.start(Execution.BLOCKING));
            if (hit.isPresent()) {
                Object cached = type.wrap(hit.get().get());
                Execution.result(call.finish(cached, Execution.BLOCKING));
                return cached;
            }
            Object result = invokeOrRecover(call, invocation, type);
            // A declared type such as Future or Object can hide that the work has only begun.
            if (result instanceof CompletableFuture<?> future) {
                call.dropResult();
                return FutureCalls.finish(call, future, async);
            }
            ReactiveAdapter adapter = result == null ? null : ReturnType.adapter(result.getClass());
            if (adapter != null) {
                call.dropResult();
                return new ReactiveCalls(scopes, async).finishLater(call, result, adapter);
            }
            Execution.result(call.finish(result, Execution.BLOCKING));
            return result;
        } catch (Throwable e) {
            call.fail(e, Execution.BLOCKING);
            throw e;
        }
    }

    private static Object invokeOrRecover(CachedCall call, MethodInvocation invocation, ReturnType type)
            throws Throwable {
        try {
            return call.invoke(invocation::proceed);
        } catch (Throwable e) {
            CompletableFuture<Object> served = call.recover(e, Execution.BLOCKING);
            if (served.isCompletedExceptionally()) {
                throw e;
            }
            return type.wrap(served.join());
        }
    }

    /** As in Spring, nothing is cached until all beans are created. */
    private List<Operation> annotations(MethodInvocation invocation) {
        if (!ready) {
            return List.of();
        }
        Class<?> targetClass = AopProxyUtils.ultimateTargetClass(invocation.getThis());
        Method method = invocation.getMethod();
        Collection<CacheOperation> definitions = getCacheOperationSource().getCacheOperations(method, targetClass);
        List<Operation> annotations = new ArrayList<>(1);
        if (definitions != null) {
            for (CacheOperation definition : definitions) {
                CacheOperationMetadata metadata = getCacheOperationMetadata(definition, method, targetClass);
                annotations.add(new Context(metadata, invocation.getArguments(), invocation.getThis()));
            }
        }
        return annotations;
    }

    private static boolean usesGroupcache(List<Operation> annotations) {
        boolean used = false;
        for (Operation annotation : annotations) {
            for (Cache cache : annotation.caches()) {
                if (cache instanceof GroupcacheCache) {
                    used = true;
                } else if (cache.getNativeCache() instanceof GroupcacheCache wrapped) {
                    // The wrapper may change keys or values, so it cannot be bypassed.
                    String warning = "its wrapper " + cache.getClass().getName()
                            + " makes every caller load for itself, and lets a slow load undo an eviction";
                    wrapped.store().counts().warnOnce(warning);
                }
            }
        }
        return used;
    }

    private static Object resultUnavailable() {
        Class<?> evaluator = ClassUtils.resolveClassName(
                "org.springframework.cache.interceptor.CacheOperationExpressionEvaluator",
                CacheInterceptor.class.getClassLoader());
        Field field = ReflectionUtils.findField(evaluator, "RESULT_UNAVAILABLE");
        ReflectionUtils.makeAccessible(field);
        return ReflectionUtils.getField(field, null);
    }

    private final class Context extends CacheOperationContext implements Operation {
        private final List<Cache> resolved = new ArrayList<>(1);

        Context(CacheOperationMetadata metadata, Object[] arguments, Object target) {
            super(metadata, arguments, target);
            for (Cache cache : getCaches()) {
                if (cache instanceof TransactionAwareCacheDecorator decorator
                        && AdoptedCache.unwrap(decorator.getTargetCache()) instanceof GroupcacheCache ours) {
                    resolved.add(ours);
                } else {
                    resolved.add(cache);
                }
            }
        }

        @Override
        public List<Cache> caches() {
            return resolved;
        }

        @Override
        public boolean applies(Object result) {
            return isConditionPassing(result);
        }

        @Override
        public boolean mayApply() {
            try {
                return isConditionPassing(RESULT_UNAVAILABLE);
            } catch (EvaluationException needsResult) {
                return true;
            }
        }

        @Override
        public boolean allows(Object result) {
            return canPutToCache(result);
        }

        @Override
        public Object key(Object result) {
            Object key = generateKey(result);
            if (key == null) {
                throw new IllegalArgumentException("Null key returned for cache operation [" + getOperation()
                        + "]. To use the names of parameters, compile with -parameters");
            }
            return key;
        }
    }
}
