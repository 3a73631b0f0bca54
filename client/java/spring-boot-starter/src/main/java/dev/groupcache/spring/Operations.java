// The cache annotations of one call, by kind.
package dev.groupcache.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.CacheErrorHandler;
import org.springframework.cache.interceptor.CacheEvictOperation;
import org.springframework.cache.interceptor.CacheableOperation;

final class Operations {
    /** A key in one of the caches of a {@code @Cacheable}. Only our caches have a location. */
    record Target(Operation operation, Cache cache, Object key, Optional<Location> location) {}

    final List<Target> reads = new ArrayList<>(1);
    final List<Operation> puts = new ArrayList<>();
    final List<Operation> earlyEvictions = new ArrayList<>();
    final List<Operation> lateEvictions = new ArrayList<>();
    final ReturnType returnType;
    final CacheErrorHandler errorHandler;

    /** Computes the keys to read on the caller's thread, because a key generator may use its thread-local variables. */
    Operations(List<Operation> operations, ReturnType returnType, CacheErrorHandler errorHandler) {
        this.returnType = returnType;
        this.errorHandler = errorHandler;
        for (Operation operation : operations) {
            if (operation.getOperation() instanceof CacheableOperation) {
                addReads(operation);
            } else if (!(operation.getOperation() instanceof CacheEvictOperation evict)) {
                puts.add(operation);
            } else if (evict.isBeforeInvocation()) {
                earlyEvictions.add(operation);
            } else {
                lateEvictions.add(operation);
            }
        }
    }

    boolean writesOnlyToGroupcache() {
        for (List<Operation> kind : List.of(puts, earlyEvictions, lateEvictions)) {
            for (Operation operation : kind) {
                if (!operation.usesOnlyGroupcache()) {
                    return false;
                }
            }
        }
        return true;
    }

    private void addReads(Operation operation) {
        if (operation.applies(null)) {
            Object key = operation.key(null);
            for (Cache cache : operation.caches()) {
                Optional<Location> location =
                        cache instanceof GroupcacheCache ours ? ours.store().locate(key) : Optional.empty();
                reads.add(new Target(operation, cache, key, location));
            }
        }
    }
}
