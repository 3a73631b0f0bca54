// The steps of one annotated call, in Spring's order: early evictions, lookups, the method, puts, late evictions.
package dev.groupcache.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.springframework.cache.Cache;
import org.springframework.cache.Cache.ValueWrapper;
import org.springframework.cache.interceptor.CacheErrorHandler;
import org.springframework.cache.interceptor.CacheEvictOperation;
import org.springframework.cache.support.SimpleValueWrapper;

/** The load attempt belongs to this object, so any thread can take the next step. */
final class CachedCall {
    /** The read is null for a cache of another provider. */
    private record Source(Operations.Target target, Read read) {}

    private final Operations operations;
    private final CacheErrorHandler errors;
    private final Scope scope;
    private final EnclosingLoads enclosing;
    private final Scopes scopes;
    private final List<Source> sources = new ArrayList<>(1);
    private final List<Eviction> earlyEvictions = new ArrayList<>();

    /** The sources that {@code unless} allows to fill, or null if it has not been evaluated. */
    private volatile List<Source> fillable;

    private volatile boolean missed;
    private volatile boolean invoked;
    private volatile boolean ranTransaction;
    private volatile boolean evictsAtCommit;

    CachedCall(Operations operations, Scope scope, EnclosingLoads enclosing, Scopes scopes) {
        this.operations = operations;
        this.errors = operations.errorHandler;
        this.scope = scope;
        this.enclosing = enclosing;
        this.scopes = scopes;
        for (Operations.Target target : operations.reads) {
            Read read = null;
            if (target.cache() instanceof GroupcacheCache cache) {
                read = new Read(cache.store(), target.location(), scope, enclosing, operations.returnType);
            }
            sources.add(new Source(target, read));
        }
    }

    /** Returns a hit that makes the method unnecessary. */
    CompletableFuture<Optional<ValueWrapper>> start(Execution execution) {
        return evict(operations.earlyEvictions, null, earlyEvictions::add, scope, execution)
                .thenCompose(evicted -> find(0, true, execution))
                .thenCompose(hit -> {
                    missed = hit.isEmpty();
                    if (missed) {
                        return CompletableFuture.completedFuture(hit);
                    }
                    return release(execution).thenApply(released -> hasPut() ? Optional.empty() : hit);
                });
    }

    /** What the method's own cached calls are nested in. */
    EnclosingLoads loads() {
        EnclosingLoads loads = enclosing;
        for (Source source : sources) {
            if (source.read() != null) {
                loads = source.read().within(loads);
            }
        }
        return loads;
    }

    Object invoke(EnclosingLoads.Body<Object, Throwable> method) throws Throwable {
        invoked = true;
        long before = scopes.transactionsBegun();
        try {
            return loads().around(method);
        } finally {
            ranTransaction = scopes.transactionsBegun() != before;
        }
    }

    /** For an exception of the method. Returns a value that counts as a hit, or else fails with the exception. */
    CompletableFuture<Object> recover(Throwable error, Execution execution) {
        Read read = firstRead();
        if (read == null || !missed) {
            return CompletableFuture.failedFuture(error);
        }
        return read.recover(Execution.cause(error), execution).thenCompose(served -> {
            // The caller of a put must learn that its write has failed.
            if (served.isEmpty() || hasPut()) {
                return CompletableFuture.failedFuture(error);
            }
            missed = false;
            invoked = false;
            return CompletableFuture.completedFuture(served.get().get());
        });
    }

    /** Takes the method's result while its own transaction is open. {@link #finish} stores it after the commit. */
    void prepareFill(Object result) {
        if (!missed) {
            return;
        }
        Object value = operations.returnType.unwrap(result);
        fillable = sources.stream()
                .filter(source -> source.target().operation().allows(value))
                .toList();
        fillable.forEach(source -> source.read().encodeBeforeCommit(value));
    }

    /** Takes the method's result, or the hit. */
    CompletableFuture<Void> finish(Object result, Execution execution) {
        Object value = operations.returnType.unwrap(result);
        CompletableFuture<Void> steps = Execution.done();
        if (missed) {
            for (Source source : sources) {
                steps = steps.thenCompose(previous -> fill(source, value, execution));
            }
            steps = steps.thenCompose(previous -> release(execution));
        }
        if (evictsAtCommit) {
            return steps;
        }
        steps = Execution.andThen(steps, () -> repeatEarlyEvictions(execution));
        return Execution.andThen(steps, () -> write(result, scope, execution));
    }

    /**
     * Takes the method's result while its own transaction is open, and leaves the evictions to that. After the commit,
     * listeners would run first and read old values, and an exception of theirs would skip the evictions. Another
     * provider's cache would be evicted before the commit, so with one, all wait for {@link #finish}.
     */
    void evictAtCommit(Object result) {
        Scope own = scopes.current();
        if (own.transaction() == null || own.transaction() == scope.transaction()) {
            return;
        }
        if (operations.writesOnlyToGroupcache()) {
            if (sources.isEmpty()) {
                earlyEvictions.forEach(own.transaction()::defer);
            }
            Execution.result(write(result, own, Execution.BLOCKING));
            evictsAtCommit = true;
        }
    }

    /** The source has changed, so each is sent even if another fails. The client repeats only what it was given. */
    private CompletableFuture<Void> write(Object result, Scope unit, Execution execution) {
        Object value = operations.returnType.unwrap(result);
        CompletableFuture<Void> steps = Execution.done();
        if (invoked) {
            for (Operation put : operations.puts) {
                steps = Execution.andThen(steps, () -> put(put, value, unit, execution));
            }
        }
        return Execution.andThen(steps, () -> evict(operations.lateEvictions, result, eviction -> {}, unit, execution));
    }

    /** For an exception of the method or of a step. The exception of the method is the one that its caller gets. */
    CompletableFuture<Void> fail(Throwable error, Execution execution) {
        return release(execution)
                .thenCompose(released -> repeatEarlyEvictions(execution))
                .exceptionally(failure -> {
                    error.addSuppressed(Execution.cause(failure));
                    return null;
                });
    }

    /** For a result that a hit could not stand in for. */
    void dropResult() {
        missed = false;
        release(Execution.BLOCKING);
        for (Source source : sources) {
            if (source.target().cache() instanceof GroupcacheCache cache) {
                cache.store().counts().notCached("it is a future or publisher, but its method declares another type");
            }
        }
    }

    /** For a cancellation. */
    void close() {
        for (Source source : sources) {
            if (source.read() != null) {
                source.read().close();
            }
        }
    }

    private boolean hasPut() {
        for (Operation put : operations.puts) {
            if (put.mayApply()) {
                return true;
            }
        }
        return false;
    }

    private CompletableFuture<Void> release(Execution execution) {
        Read read = firstRead();
        return read == null ? Execution.done() : read.release(execution);
    }

    /** Only the first of our caches can have an attempt. Null if the call reads none of them. */
    private Read firstRead() {
        for (Source source : sources) {
            if (source.read() != null) {
                return source.read();
            }
        }
        return null;
    }

    /** Waits in one cache at most. Otherwise two calls that name their caches in another order would deadlock. */
    private CompletableFuture<Optional<ValueWrapper>> find(int index, boolean mayWait, Execution execution) {
        if (index == sources.size()) {
            return CompletableFuture.completedFuture(Optional.empty());
        }
        Read read = sources.get(index).read();
        CompletableFuture<Optional<ValueWrapper>> found;
        if (read == null) {
            found = findElsewhere(sources.get(index).target(), execution);
        } else if (mayWait) {
            found = read.findOrAwait(execution);
        } else {
            found = read.find(execution);
        }
        return found.thenCompose(hit -> hit.isPresent() ? found : find(index + 1, mayWait && read == null, execution));
    }

    private CompletableFuture<Optional<ValueWrapper>> findElsewhere(Operations.Target target, Execution execution) {
        return execution
                .call(
                        () -> Optional.ofNullable(target.cache().get(target.key()))
                                .map(this::wrapped),
                        () -> retrieve(target))
                .exceptionallyCompose(error -> {
                    if (Execution.cause(error) instanceof RuntimeException failure) {
                        errors.handleCacheGetError(failure, target.cache(), target.key());
                        return CompletableFuture.completedFuture(Optional.empty());
                    }
                    return CompletableFuture.failedFuture(error);
                });
    }

    private CompletableFuture<Optional<ValueWrapper>> retrieve(Operations.Target target) {
        CompletableFuture<?> found = target.cache().retrieve(target.key());
        if (found == null) {
            return CompletableFuture.completedFuture(Optional.empty());
        }
        return found.thenApply(value -> Optional.ofNullable(value).map(this::wrapped));
    }

    private ValueWrapper wrapped(Object value) {
        return new SimpleValueWrapper(
                operations.returnType.convert(value instanceof ValueWrapper wrapper ? wrapper.get() : value));
    }

    private CompletableFuture<Void> fill(Source source, Object value, Execution execution) {
        Operations.Target target = source.target();
        boolean allowed = fillable == null ? target.operation().allows(value) : fillable.contains(source);
        if (!allowed) {
            return Execution.done();
        }
        if (source.read() != null) {
            return source.read().store(value, execution);
        }
        return put(target.cache(), target.key(), value, scope, execution);
    }

    private CompletableFuture<Void> put(Operation operation, Object value, Scope unit, Execution execution) {
        CompletableFuture<Void> steps = Execution.done();
        if (operation.applies(value) && operation.allows(value)) {
            Object key = operation.key(value);
            for (Cache cache : operation.caches()) {
                steps = Execution.andThen(steps, () -> put(cache, key, value, unit, execution));
            }
        }
        return steps;
    }

    private CompletableFuture<Void> put(Cache cache, Object key, Object value, Scope unit, Execution execution) {
        Consumer<RuntimeException> onError = error -> errors.handleCachePutError(error, cache, key, value);
        if (!(cache instanceof GroupcacheCache ours)) {
            return elsewhere(() -> cache.put(key, value), onError);
        }
        // A value from a transaction could arrive after the eviction of a later transaction, and stay.
        if (ranTransaction || !unit.mayWait()) {
            ours.skipPut(key, value);
            return send(Eviction.ofKey(ours.store(), key, onError), unit, execution);
        }
        return ours.set(key, value, operations.returnType.value(), onError, execution);
    }

    /** Sends all of them, even if one fails. */
    private CompletableFuture<Void> evict(
            List<Operation> evictions, Object result, Consumer<Eviction> observer, Scope unit, Execution execution) {
        if (evictions.isEmpty()) {
            return Execution.done();
        }
        List<CompletableFuture<Void>> sent = new ArrayList<>();
        for (Operation operation : evictions) {
            if (!operation.applies(result)) {
                continue;
            }
            CacheEvictOperation definition = (CacheEvictOperation) operation.getOperation();
            Object key = definition.isCacheWide() ? null : operation.key(result);
            for (Cache cache : operation.caches()) {
                if (cache instanceof GroupcacheCache ours) {
                    Eviction eviction = key == null
                            ? Eviction.ofAll(ours.store(), onEvictError(cache, null))
                            : Eviction.ofKey(ours.store(), key, onEvictError(cache, key));
                    observer.accept(eviction);
                    sent.add(send(eviction, unit, execution));
                } else {
                    boolean immediate = definition.isBeforeInvocation();
                    sent.add(elsewhere(() -> evictElsewhere(cache, key, immediate), onEvictError(cache, key)));
                }
            }
        }
        return CompletableFuture.allOf(sent.toArray(CompletableFuture<?>[]::new));
    }

    /**
     * They were sent before the method's own transaction began, so another caller may have cached the old row again.
     * Beside a {@code @Cacheable}, they only force a reload, whose result stays.
     */
    private CompletableFuture<Void> repeatEarlyEvictions(Execution execution) {
        if (!ranTransaction || evictsAtCommit || !sources.isEmpty()) {
            return Execution.done();
        }
        List<CompletableFuture<Void>> sent = new ArrayList<>();
        for (Eviction eviction : earlyEvictions) {
            sent.add(send(eviction, scope, execution));
        }
        earlyEvictions.clear();
        return CompletableFuture.allOf(sent.toArray(CompletableFuture<?>[]::new));
    }

    /** A transaction of the method's own, such as with REQUIRES_NEW, has committed while its caller's is still open. */
    private CompletableFuture<Void> send(Eviction eviction, Scope unit, Execution execution) {
        return ranTransaction ? unit.evictNowAndAtEnd(eviction, execution) : unit.evict(eviction, execution);
    }

    private Consumer<RuntimeException> onEvictError(Cache cache, Object key) {
        if (key == null) {
            return error -> errors.handleCacheClearError(error, cache);
        }
        return error -> errors.handleCacheEvictError(error, cache, key);
    }

    private static void evictElsewhere(Cache cache, Object key, boolean immediate) {
        if (key == null && immediate) {
            cache.invalidate();
        } else if (key == null) {
            cache.clear();
        } else if (immediate) {
            cache.evictIfPresent(key);
        } else {
            cache.evict(key);
        }
    }

    private static CompletableFuture<Void> elsewhere(Runnable write, Consumer<RuntimeException> onError) {
        try {
            write.run();
            return Execution.done();
        } catch (RuntimeException e) {
            return Eviction.reported(CompletableFuture.failedFuture(e), onError);
        }
    }
}
