// Tells whether the persistence context of open-in-view holds a connection.
package dev.groupcache.spring;

import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.springframework.orm.jpa.EntityManagerHolder;

/** It keeps one from its first query until the request ends. JPA has no way to ask for that. */
final class HibernateSessions {
    private HibernateSessions() {}

    /** False in doubt, so that the caller does not wait. */
    static boolean hasNoConnection(Object resource) {
        if (!(resource instanceof EntityManagerHolder holder)) {
            return false;
        }
        try {
            SharedSessionContractImplementor session =
                    holder.getEntityManager().unwrap(SharedSessionContractImplementor.class);
            return !session.getJdbcCoordinator().getLogicalConnection().isPhysicallyConnected();
        } catch (RuntimeException | LinkageError otherProvider) {
            return false;
        }
    }
}
