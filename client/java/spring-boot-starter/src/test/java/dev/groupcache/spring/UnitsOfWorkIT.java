// Transactions and open-in-view, with Hibernate: no old value returns, and the cache still fills.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.elsewhere;
import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static dev.groupcache.spring.Waiting.spawn;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.spring.Waiting.Gate;
import dev.groupcache.spring.shop.Product;
import dev.groupcache.spring.shop.Products;
import dev.groupcache.spring.shop.Shop;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

@ExtendWith(Deployment.Shared.class)
class UnitsOfWorkIT {
    private final Shop first;
    private final Shop second;
    private final Products reader;
    private final Products writer;
    private final long id;

    UnitsOfWorkIT(Deployment deployment) {
        first = deployment.first();
        second = deployment.second();
        reader = first.products();
        writer = second.products();
        id = writer.create("old");
    }

    enum Unit {
        TRANSACTION,
        OPEN_IN_VIEW,
        TRANSACTION_IN_VIEW;

        <T> T run(Shop shop, Supplier<T> work) {
            return switch (this) {
                case TRANSACTION -> shop.inTransaction(work);
                case OPEN_IN_VIEW -> shop.inRequest(work);
                case TRANSACTION_IN_VIEW -> shop.inRequest(() -> shop.inTransaction(work));
            };
        }
    }

    @ParameterizedTest
    @EnumSource
    void aRowFromBeforeAnEvictionIsNotCached(Unit unit) {
        for (int round = 0; round < 20; round++) {
            long product = writer.create("old");
            boolean all = round % 2 == 0;
            String seen = unit.run(first, () -> {
                reader.find(product);
                elsewhere(() -> rename(product, all));
                return reader.name(product);
            });
            assertThat(seen).as("the row of the persistence context").isEqualTo("old");
            awaitEarlierOffers();
            assertThat(reader.name(product)).isEqualTo("new");
            assertThat(writer.name(product)).isEqualTo("new");
        }
    }

    @Test
    void aRequestThatBeganBeforeAnEvictionLeavesTheLoadToOthers() {
        first.inRequest(() -> {
            elsewhere(() -> writer.rename(id, "new"));
            return reader.nameAndThen(
                    id, () -> elsewhere(() -> assertThat(writer.name(id)).isEqualTo("new")));
        });
    }

    @ParameterizedTest
    @EnumSource
    void aUnitOfWorkFillsTheCacheAlsoAfterAnEviction(Unit unit) {
        writer.renameAndEvictAll(id, "new");
        eventually().until(() -> {
            unit.run(first, () -> reader.find(id).getName() + reader.name(id));
            return "new".equals(second.cached("names", id));
        });
        second.cache("names").put(id, "hit");
        assertThat(unit.run(first, () -> reader.name(id))).isEqualTo("hit");
    }

    @ParameterizedTest
    @EnumSource
    void aCallerThatHoldsAConnectionDoesNotWait(Unit unit) {
        Gate gate = new Gate();
        CompletableFuture<String> slow = spawn(() -> writer.nameAndThen(id, () -> gate.pass(null)));
        gate.awaitArrival();
        Supplier<String> work = () -> reader.find(id).getName() + reader.name(id);
        assertThat(result(spawn(() -> unit.run(first, work)))).isEqualTo("oldold");
        gate.open();
        result(slow);
    }

    @Test
    void aTransactionalMethodHoldsItsAttemptOutsideItsTransaction() {
        Gate gate = new Gate();
        spawn(() -> writer.nameAndThen(id, () -> gate.pass(null)));
        gate.awaitArrival();
        CompletableFuture<String> waiter = second.cache("names").retrieve(id, CompletableFuture::new);
        gate.open();
        assertThat(result(waiter)).isEqualTo("old");
    }

    @Test
    void aTransactionReadsItsOwnWriteAndEvictsWhenItCommits() {
        reader.name(id);
        AtomicReference<Object> afterCommit = new AtomicReference<>("not called");
        second.transactions().executeWithoutResult(status -> {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    elsewhere(() -> afterCommit.set(reader.name(id)));
                }
            });
            writer.rename(id, "new");
            assertThat(writer.name(id)).isEqualTo("new");
            elsewhere(() -> assertThat(reader.name(id)).isEqualTo("old"));
        });
        assertThat(afterCommit).hasValue("new");
    }

    @Test
    void theEvictionOfATransactionalMethodPrecedesItsListenersAndSurvivesTheirException() {
        List<String> seen = new ArrayList<>();
        Runnable listen =
                () -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        elsewhere(() -> seen.add(reader.name(id)));
                        throw new IllegalStateException("the broker is down");
                    }
                });
        reader.name(id);
        double before = removals();
        assertThatThrownBy(() -> writer.renameAndThen(id, "new", listen)).hasMessage("the broker is down");
        writer.renameAndThen(id, "newer", () -> {});
        assertThat(removals()).as("each is sent once").isEqualTo(before + 2);
        assertThatThrownBy(() -> writer.evictAndRename(id, "newest", () -> {
                    elsewhere(() -> reader.name(id));
                    listen.run();
                }))
                .hasMessage("the broker is down");
        assertThat(seen).containsExactly("new", "newest");
    }

    private double removals() {
        second.cache("names");
        return second.count("cache.removals", "names");
    }

    @Test
    void nothingOfARolledBackTransactionIsCached() {
        second.transactions().executeWithoutResult(status -> {
            writer.find(id).setName("never");
            assertThat(writer.name(id)).isEqualTo("never");
            status.setRollbackOnly();
        });
        second.transactions().executeWithoutResult(status -> {
            TransactionTemplate inner = second.transactions();
            inner.setPropagationBehavior(TransactionDefinition.PROPAGATION_NOT_SUPPORTED);
            inner.executeWithoutResult(suspended -> second.methods().get(id, () -> "never"));
            status.setRollbackOnly();
        });
        awaitEarlierOffers();
        assertThat(reader.name(id)).isEqualTo("old");
        assertThat(first.cached("a", id)).isNull();
    }

    enum Edit {
        FIELD,
        ELEMENT,
        COLLECTION,
        REMOVAL;

        void apply(Product product, EntityManager entities) {
            switch (this) {
                case FIELD -> product.setName("never");
                case ELEMENT -> product.getTags().add("never");
                case COLLECTION -> product.setTags(new HashSet<>());
                case REMOVAL -> entities.remove(product);
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    void theUnsavedEditsOfARequestAreNotCached(Edit edit) {
        TransactionTemplate readOnly = first.transactions();
        readOnly.setReadOnly(true);
        Supplier<String> annotated = () -> reader.describe(id);
        Supplier<String> inTransaction = () -> readOnly.execute(status -> reader.describe(id));
        for (Supplier<String> call : List.of(annotated, inTransaction)) {
            String seen = first.inRequest(() -> {
                edit.apply(reader.find(id), entitiesOfRequest());
                return call.get();
            });
            assertThat(seen).isNotEqualTo("old [sale]");
        }
        awaitEarlierOffers();
        assertThat(second.cached("descriptions", id)).isNull();
        eventually().until(() -> {
            first.inRequest(() -> reader.find(id).getTags().size() + reader.describe(id));
            return "old [sale]".equals(second.cached("descriptions", id));
        });
    }

    @Test
    void anEditThatItsTransactionSavesIsCached() {
        eventually().until(() -> {
            first.inRequest(() -> {
                first.inTransaction(() -> {
                    reader.create("other");
                    reader.find(id).setName(Deployment.newKey());
                    reader.find(id).getTags().add(Deployment.newKey());
                    return reader.name(id);
                });
                return reader.describe(id);
            });
            return second.cached("names", id) != null && second.cached("descriptions", id) != null;
        });
    }

    @Test
    void nothingFromBeforeARollbackToASavepointIsCached() {
        // This manager is no bean, so the request gives the age. Hibernate's has no savepoints.
        DataSourceTransactionManager manager = new DataSourceTransactionManager(first.bean(DataSource.class));
        TransactionTemplate nested = new TransactionTemplate(manager);
        nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
        eventually().until(() -> {
            String kept = Deployment.newKey();
            first.inRequest(() -> new TransactionTemplate(manager).execute(outer -> {
                nested.executeWithoutResult(savepoint -> {
                    first.methods().get(id, () -> "never");
                    savepoint.setRollbackOnly();
                });
                return first.methods().get(kept, () -> "kept");
            }));
            awaitEarlierOffers();
            return second.cached("a", kept) != null;
        });
        assertThat(second.cached("a", id)).isNull();
    }

    @Test
    void anInnerTransactionEvictsWhenItCommits() {
        reader.name(id);
        second.transactions().executeWithoutResult(status -> {
            TransactionTemplate inner = second.transactions();
            inner.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
            inner.executeWithoutResult(own -> writer.rename(id, "new"));
            elsewhere(() -> assertThat(reader.name(id)).isEqualTo("new"));
            writer.renameInNewTransaction(id, "newer");
            elsewhere(() -> assertThat(reader.name(id)).isEqualTo("newer"));
        });
    }

    @Test
    void aTransactionEvictsManyKeysAndBeyondItsLimitAll() {
        for (int keys : new int[] {2, 10_002}) {
            second.cache("names").put(id, "cached");
            second.transactions().executeWithoutResult(status -> {
                for (int other = 1; other < keys; other++) {
                    second.cache("names").evict(other);
                }
                second.cache("names").evict(id);
            });
            assertThat(first.cached("names", id)).isNull();
        }
    }

    @Test
    void aPutFromATransactionEvicts() {
        reader.name(id);
        second.transactions().executeWithoutResult(status -> {
            writer.renameAndPut(id, "never");
            second.cache("names").put(id, "never");
            elsewhere(() -> assertThat(reader.name(id)).isEqualTo("old"));
            status.setRollbackOnly();
        });
        assertThat(reader.name(id)).isEqualTo("old");
        writer.renameAndPut(id, "new");
        assertThat(first.cached("names", id)).isNull();
    }

    @Test
    void anEvictionBeforeTheMethodAlsoFollowsItsCommit() {
        writer.evictAndRename(id, "new", () -> elsewhere(() -> reader.name(id)));
        assertThat(reader.name(id)).isEqualTo("new");
    }

    @Test
    void aPersistenceContextOfUnknownAgeStoresNothing() {
        EntityManagerFactory factory = first.bean(EntityManagerFactory.class);
        first.cache("names");
        double before = first.count("cache.uncached", "names");
        try (EntityManager entities = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(entities));
            assertThat(reader.name(id)).isEqualTo("old");
            assertThat(first.inTransaction(() -> reader.name(id))).isEqualTo("old");
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
        assertThat(first.count("cache.uncached", "names")).isEqualTo(before + 2);
        assertThat(second.cached("names", id)).isNull();
    }

    private EntityManager entitiesOfRequest() {
        return EntityManagerFactoryUtils.getTransactionalEntityManager(first.bean(EntityManagerFactory.class));
    }

    private void rename(long product, boolean all) {
        if (all) {
            writer.renameAndEvictAll(product, "new");
        } else {
            writer.rename(product, "new");
        }
    }

    /** Offers run in the background. One that should not exist gets as long as a later one takes to arrive. */
    private void awaitEarlierOffers() {
        String later = Deployment.newKey();
        eventually().until(() -> {
            first.inTransaction(() -> first.methods().get(later, () -> "later"));
            return second.cached("a", later) != null;
        });
    }
}
