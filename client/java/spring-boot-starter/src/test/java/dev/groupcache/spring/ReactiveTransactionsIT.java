// A reactive transaction evicts when it ends, and stores nothing.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.spring.shop.Methods;
import dev.groupcache.spring.shop.Shop;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.reactive.AbstractReactiveTransactionManager;
import org.springframework.transaction.reactive.GenericReactiveTransaction;
import org.springframework.transaction.reactive.TransactionSynchronizationManager;
import org.springframework.transaction.reactive.TransactionalOperator;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

@ExtendWith(Deployment.Shared.class)
class ReactiveTransactionsIT {
    @Test
    void evictionsFollowTheCommit(Deployment deployment) {
        Methods methods = deployment.first().methods();
        Shop other = deployment.second();
        String key = newKey();
        String read = newKey();
        Mono<Object> beforeCommit =
                Mono.fromSupplier(() -> other.methods().put(key, "old")).subscribeOn(Schedulers.boundedElastic());
        methods.put(key, "old");
        Mono<Object> work = methods.evictMono(key, Mono.empty())
                .then(methods.mono(read, Mono.just("uncommitted")))
                .then(methods.mono(key, Mono.just("own")));
        assertThat(TransactionalOperator.create(new Manager(beforeCommit))
                        .transactional(work)
                        .block(Waiting.PATIENCE))
                .isEqualTo("own");
        assertThat(other.cached("a", key)).isNull();
        assertThat(other.cached("a", read)).isNull();
    }

    /** Spring's own workflow, without a database. */
    private static final class Manager extends AbstractReactiveTransactionManager {
        private static final long serialVersionUID = 1;

        private final transient Mono<Object> commit;

        Manager(Mono<Object> commit) {
            this.commit = commit;
        }

        @Override
        protected Object doGetTransaction(TransactionSynchronizationManager manager) {
            return new Object();
        }

        @Override
        protected Mono<Void> doBegin(
                TransactionSynchronizationManager manager, Object transaction, TransactionDefinition definition) {
            return Mono.empty();
        }

        @Override
        protected Mono<Void> doCommit(TransactionSynchronizationManager manager, GenericReactiveTransaction status) {
            return commit.then();
        }

        @Override
        protected Mono<Void> doRollback(TransactionSynchronizationManager manager, GenericReactiveTransaction status) {
            return Mono.empty();
        }
    }
}
