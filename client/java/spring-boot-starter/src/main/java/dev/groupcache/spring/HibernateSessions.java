// Tells what JPA cannot: whether a persistence context holds a connection, and whether it has unsaved edits.
package dev.groupcache.spring;

import java.util.Map;
import java.util.Optional;
import org.hibernate.FlushMode;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.orm.jpa.EntityManagerHolder;

final class HibernateSessions {
    private HibernateSessions() {}

    /**
     * Open-in-view keeps one from its first query until the request ends. False in doubt, so that the caller does not
     * wait.
     */
    static boolean hasNoConnection(Object resource) {
        SharedSessionContractImplementor session = sessionOf(resource);
        try {
            return session != null
                    && !session.getJdbcCoordinator().getLogicalConnection().isPhysicallyConnected();
        } catch (RuntimeException | LinkageError otherVersion) {
            return false;
        }
    }

    /**
     * Names an edited entity or collection, unless the session's transaction will save it. {@code Session.isDirty}
     * would not do: in Hibernate 6, it cascades and runs the application's {@code @PreUpdate} methods.
     */
    static Optional<String> unsavedEdit(Object resource) {
        SharedSessionContractImplementor session = sessionOf(resource);
        try {
            if (session == null || savesAtCommit(session)) {
                return Optional.empty();
            }
            return editedEntity(session).or(() -> editedCollection(session));
        } catch (RuntimeException | LinkageError e) {
            // For example, an entity refers to one that was never saved.
            return Optional.of(
                    "some entity, or cannot be checked (" + e.getClass().getName() + ")");
        }
    }

    /** Null for any other resource or provider. */
    private static SharedSessionContractImplementor sessionOf(Object resource) {
        if (!(resource instanceof EntityManagerHolder holder)) {
            return null;
        }
        try {
            return holder.getEntityManager().unwrap(SharedSessionContractImplementor.class);
        } catch (RuntimeException | LinkageError otherProvider) {
            return null;
        }
    }

    /** Spring turns flushing off in a read-only transaction. */
    private static boolean savesAtCommit(SharedSessionContractImplementor session) {
        return session.isTransactionInProgress() && session.getHibernateFlushMode() != FlushMode.MANUAL;
    }

    private static Optional<String> editedEntity(SharedSessionContractImplementor session) {
        for (Map.Entry<Object, EntityEntry> managed :
                session.getPersistenceContextInternal().reentrantSafeEntityEntries()) {
            if (isEdited(managed.getKey(), managed.getValue(), session)) {
                return Optional.of(managed.getValue().getEntityName());
            }
        }
        return Optional.empty();
    }

    private static boolean isEdited(Object entity, EntityEntry entry, SharedSessionContractImplementor session) {
        if (entry.getStatus() == Status.DELETED || !entry.isExistsInDatabase()) {
            return true;
        }
        // Hibernate keeps no copy of an entity that is read-only or still loading.
        if (entry.getStatus() != Status.MANAGED || entry.getLoadedState() == null) {
            return false;
        }
        EntityPersister persister = entry.getPersister();
        return persister.findDirty(persister.getValues(entity), entry.getLoadedState(), entity, session) != null;
    }

    private static Optional<String> editedCollection(SharedSessionContractImplementor session) {
        Map<PersistentCollection<?>, CollectionEntry> collections =
                session.getPersistenceContextInternal().getCollectionEntries();
        if (collections != null) {
            for (Map.Entry<PersistentCollection<?>, CollectionEntry> managed : collections.entrySet()) {
                CollectionPersister persister = managed.getValue().getLoadedPersister();
                if (persister != null && isEdited(managed.getKey(), persister)) {
                    return Optional.of(persister.getRole());
                }
            }
        }
        return Optional.empty();
    }

    /** Editing an embedded element does not mark its collection. */
    private static boolean isEdited(PersistentCollection<?> collection, CollectionPersister persister) {
        if (collection.isDirty()) {
            return true;
        }
        return collection.wasInitialized() && persister.isMutable() && !collection.equalsSnapshot(persister);
    }
}
