// Runs a call whose method returns a publisher.
package dev.groupcache.spring;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.springframework.core.ReactiveAdapter;
import org.springframework.core.ReactiveAdapterRegistry;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.util.context.ContextView;

/** Each subscription is a call of its own. The elements of a Flux are one value, a list. */
final class ReactiveCalls {
    private final Scopes scopes;
    private final Execution async;

    ReactiveCalls(Scopes scopes, Execution async) {
        this.scopes = scopes;
        this.async = async;
    }

    static ReactiveAdapter reactorAdapter(boolean multiValue) {
        return ReactiveAdapterRegistry.getSharedInstance().getAdapter(multiValue ? Flux.class : Mono.class);
    }

    Object run(Operations operations, EnclosingLoads.Body<Object, Throwable> method) {
        ReactiveAdapter adapter = operations.returnType.adapter();
        return publish(adapter, Mono.deferContextual(context -> subscribe(operations, method, context)));
    }

    /** For a method whose declared type does not show that it returns a publisher. */
    Object finishLater(CachedCall call, Object publisher, ReactiveAdapter adapter) {
        return publish(adapter, finish(call, collect(adapter, publisher)));
    }

    private Mono<Object> subscribe(
            Operations operations, EnclosingLoads.Body<Object, Throwable> method, ContextView context) {
        Optional<Scope> reactive = ReactiveTransactions.scope(context, async);
        Scope scope = reactive.orElseGet(scopes::current);
        Execution lookups = reactive.isPresent() ? async : scope.lookups(async);
        EnclosingLoads enclosing = context.getOrDefault(EnclosingLoads.class, EnclosingLoads.current());
        CachedCall call = new CachedCall(operations, scope, enclosing, scopes);
        Mono<Object> result = await(call.start(lookups)).flatMap(hit -> {
            if (hit.isPresent()) {
                return Mono.justOrEmpty(hit.get().get());
            }
            try {
                Object publisher = call.invoke(method);
                Objects.requireNonNull(publisher, "a cached method has returned null instead of a publisher");
                return collect(operations.returnType.adapter(), publisher)
                        .contextWrite(inner -> inner.put(EnclosingLoads.class, call.loads()))
                        .onErrorResume(error -> await(call.recover(error, async)));
            } catch (Throwable e) {
                return await(call.recover(e, async));
            }
        });
        return finish(call, result);
    }

    private Mono<Object> finish(CachedCall call, Mono<Object> result) {
        return result.singleOptional()
                .flatMap(value -> await(call.finish(value.orElse(null), async)).then(Mono.justOrEmpty(value)))
                .onErrorResume(error -> await(call.fail(error, async)).then(Mono.error(error)))
                .doOnCancel(call::close);
    }

    /** A step that has begun runs to its end, so that no eviction or load attempt gets lost. */
    private static <T> Mono<T> await(CompletableFuture<T> step) {
        return Mono.fromFuture(step, true);
    }

    private static Mono<Object> collect(ReactiveAdapter adapter, Object publisher) {
        if (adapter.isMultiValue()) {
            return Flux.from(adapter.toPublisher(publisher)).collectList().cast(Object.class);
        }
        return Mono.from(adapter.toPublisher(publisher));
    }

    private static Object publish(ReactiveAdapter adapter, Mono<Object> result) {
        if (adapter.isMultiValue()) {
            return adapter.fromPublisher(result.flatMapIterable(elements -> (List<?>) elements));
        }
        return adapter.fromPublisher(result);
    }
}
