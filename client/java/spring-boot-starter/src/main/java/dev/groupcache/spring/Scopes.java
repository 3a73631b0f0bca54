// Follows the transactions and requests of each thread, to know the scope of a call.
package dev.groupcache.spring;

import dev.groupcache.SourceView;
import java.util.Collection;
import java.util.Optional;
import org.springframework.core.Ordered;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

final class Scopes {
    private static final ClassLoader LOADER = Scopes.class.getClassLoader();
    private static final boolean HIBERNATE = ClassUtils.isPresent("org.hibernate.Session", LOADER)
            && ClassUtils.isPresent("org.springframework.orm.jpa.EntityManagerHolder", LOADER);

    private final ThreadLocal<SourceView> request = new ThreadLocal<>();
    private final ThreadLocal<SourceView> beginning = new ThreadLocal<>();
    private final ThreadLocal<OpenTransaction> innermost = new ThreadLocal<>();
    private final ThreadLocal<Long> begun = ThreadLocal.withInitial(() -> 0L);

    Scope current() {
        OpenTransaction open = open();
        if (TransactionSynchronizationManager.isActualTransactionActive()) {
            if (!TransactionSynchronizationManager.isSynchronizationActive()) {
                return new Scope(Scope.Kind.ENDING, null, open == null ? null : open.transaction);
            }
            if (open == null || open.suspended) {
                // Its manager is not a bean, or it has joined a JTA transaction.
                open = follow(enclosingView());
            }
        }
        if (open != null) {
            return new Scope(open.committed ? Scope.Kind.ENDING : Scope.Kind.HOLDING, open.view, open.transaction);
        }
        Collection<Object> resources = resources();
        if (resources.isEmpty()) {
            return Scope.NONE;
        }
        boolean idle = HIBERNATE && resources.stream().allMatch(HibernateSessions::hasNoConnection);
        return new Scope(idle ? Scope.Kind.IDLE : Scope.Kind.HOLDING, request.get(), null);
    }

    /** Names an entity or collection that this thread has edited, unless a running transaction will save it. */
    static Optional<String> unsavedEdit() {
        if (HIBERNATE) {
            for (Object resource : resources()) {
                Optional<String> edited = HibernateSessions.unsavedEdit(resource);
                if (edited.isPresent()) {
                    return edited;
                }
            }
        }
        return Optional.empty();
    }

    /** How many transactions this thread has begun. */
    long transactionsBegun() {
        return begun.get();
    }

    /** The start of a request or transaction that begins now, or of the older unit of work that it would share. */
    SourceView newView() {
        return open() == null && resources().isEmpty() ? SourceView.begin() : enclosingView();
    }

    /** Sets the start of this thread's request, or null, and returns the previous one. */
    SourceView swapRequest(SourceView view) {
        SourceView previous = request.get();
        request.set(view);
        return previous;
    }

    /** It is no bean, because Boot would also give that to reactive managers, whose transactions have no thread. */
    TransactionExecutionListener listener() {
        return new Listener();
    }

    private static Collection<Object> resources() {
        return TransactionSynchronizationManager.getResourceMap().values();
    }

    private SourceView enclosingView() {
        OpenTransaction open = open();
        return open == null ? request.get() : open.view;
    }

    /** JTA can complete a transaction on another thread, which cannot update this thread's variable. */
    private OpenTransaction open() {
        OpenTransaction open = innermost.get();
        while (open != null && open.completed) {
            open = open.outer;
            innermost.set(open);
        }
        return open;
    }

    private OpenTransaction follow(SourceView view) {
        OpenTransaction open = new OpenTransaction(open(), view);
        innermost.set(open);
        TransactionSynchronizationManager.registerSynchronization(open);
        return open;
    }

    private final class Listener implements TransactionExecutionListener {
        @Override
        public void beforeBegin(TransactionExecution transaction) {
            beginning.set(newView());
        }

        @Override
        public void afterBegin(TransactionExecution transaction, Throwable failure) {
            SourceView view = beginning.get();
            beginning.remove();
            begun.set(begun.get() + 1);
            OpenTransaction open = open();
            boolean joins = open != null && !open.suspended;
            if (failure == null && !joins && TransactionSynchronizationManager.isSynchronizationActive()) {
                follow(view);
            }
        }
    }

    private final class OpenTransaction implements TransactionSynchronization {
        private final OpenTransaction outer;
        private final SourceView view;
        private final Transaction transaction;
        private boolean suspended;
        private boolean committed;
        private volatile boolean completed;
        private RuntimeException failure;

        OpenTransaction(OpenTransaction outer, SourceView view) {
            this.outer = outer;
            this.view = view;
            OpenTransaction uncommitted = outer;
            while (uncommitted != null && uncommitted.committed) {
                uncommitted = uncommitted.outer;
            }
            this.transaction = new Transaction(uncommitted == null ? null : uncommitted.transaction);
        }

        /** The first, so that whoever another callback notifies finds no old value. */
        @Override
        public int getOrder() {
            return Ordered.HIGHEST_PRECEDENCE;
        }

        @Override
        public void suspend() {
            suspended = true;
        }

        @Override
        public void resume() {
            suspended = false;
        }

        @Override
        public void savepointRollback(Object savepoint) {
            transaction.dropResults();
        }

        /** An exception skips the later callbacks, so a failed eviction is thrown by one that comes last. */
        @Override
        public void beforeCompletion() {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    if (failure != null) {
                        throw failure;
                    }
                }
            });
        }

        @Override
        public void afterCommit() {
            committed = true;
            try {
                Execution.result(transaction.end(Execution.BLOCKING));
            } catch (RuntimeException e) {
                failure = e;
            }
        }

        @Override
        public void afterCompletion(int status) {
            completed = true;
            open();
            if (status != STATUS_COMMITTED) {
                transaction.dropResults();
            }
            Execution.result(transaction.end(Execution.BLOCKING));
        }
    }
}
