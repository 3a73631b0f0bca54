// Finds the reactive transaction of a subscriber, and sends its evictions when it ends.
package dev.groupcache.spring;

import java.util.Optional;
import org.springframework.transaction.reactive.TransactionContext;
import org.springframework.transaction.reactive.TransactionSynchronization;
import org.springframework.transaction.reactive.TransactionSynchronizationManager;
import reactor.core.publisher.Mono;
import reactor.util.context.ContextView;

/** Their age is unknown, because Spring tells a listener that one begins, but not in whose context. */
final class ReactiveTransactions {
    private ReactiveTransactions() {}

    static Optional<Scope> scope(ContextView context, Execution async) {
        Optional<TransactionContext> current = context.getOrEmpty(TransactionContext.class);
        if (current.isEmpty()) {
            return Optional.empty();
        }
        TransactionSynchronizationManager manager = new TransactionSynchronizationManager(current.get());
        // Concurrent subscriptions can share a transaction, whose context is not thread-safe.
        synchronized (current.get()) {
            if (!manager.isActualTransactionActive()) {
                return Optional.empty();
            }
            if (!manager.isSynchronizationActive()) {
                return Optional.of(new Scope(Scope.Kind.ENDING, null, null));
            }
            return Optional.of(new Scope(Scope.Kind.HOLDING, null, transaction(manager, async)));
        }
    }

    private static Transaction transaction(TransactionSynchronizationManager manager, Execution async) {
        for (TransactionSynchronization registered : manager.getSynchronizations()) {
            if (registered instanceof Ending ending) {
                return ending.transaction();
            }
        }
        Transaction transaction = new Transaction(null);
        manager.registerSynchronization(new Ending(transaction, async));
        return transaction;
    }

    private record Ending(Transaction transaction, Execution async) implements TransactionSynchronization {
        @Override
        public Mono<Void> afterCommit() {
            return Mono.fromFuture(() -> transaction.end(async), true);
        }

        @Override
        public Mono<Void> afterCompletion(int status) {
            return afterCommit();
        }
    }
}
