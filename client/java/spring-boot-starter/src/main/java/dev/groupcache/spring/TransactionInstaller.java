// Listens to the application's transaction managers, and adds cache advice on the other side of their advice.
package dev.groupcache.spring;

import org.springframework.aop.Advisor;
import org.springframework.aop.Pointcut;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.Pointcuts;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.OrderComparator;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.interceptor.TransactionInterceptor;

final class TransactionInstaller implements BeanPostProcessor {
    private final ObjectProvider<Scopes> scopes;

    TransactionInstaller(ObjectProvider<Scopes> scopes) {
        this.scopes = scopes;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof PlatformTransactionManager && bean instanceof ConfigurableTransactionManager manager) {
            manager.addListener(scopes.getObject().listener());
        }
        if (bean instanceof Advised proxy && !proxy.isFrozen()) {
            precedeTransaction(proxy);
            followIntoTransaction(proxy);
        }
        return bean;
    }

    /**
     * Cache advice that is inside the transaction advice gets a part outside it, where a call can wait for another's
     * load. An explicit order forbids that, and so does other advice between them: it may be an access check, which a
     * hit must not skip.
     */
    private static void precedeTransaction(Advised proxy) {
        Advisor[] advisors = proxy.getAdvisors();
        PointcutAdvisor transaction = null;
        for (int i = 0; i < advisors.length; i++) {
            if (!(advisors[i] instanceof PointcutAdvisor advisor)) {
                continue;
            }
            if (advisor.getAdvice() instanceof TransactionInterceptor) {
                transaction = advisor;
            } else if (transaction != null && advisor.getAdvice() instanceof GroupcacheInterceptor cache) {
                Pointcut both = Pointcuts.intersection(advisor.getPointcut(), transaction.getPointcut());
                if (advisors[i - 1] == transaction && OrderComparator.INSTANCE.compare(transaction, advisor) == 0) {
                    proxy.addAdvisor(i - 1, new DefaultPointcutAdvisor(both, cache.beforeTransaction()));
                } else {
                    proxy.addAdvisor(i, new DefaultPointcutAdvisor(both, cache.unsharedLoadWarning()));
                }
                return;
            }
        }
    }

    /** Cache advice that is outside the transaction advice gets a second part just inside it. */
    private static void followIntoTransaction(Advised proxy) {
        Advisor[] advisors = proxy.getAdvisors();
        Advisor inner = null;
        for (int i = 0; i < advisors.length; i++) {
            if (advisors[i] instanceof PointcutAdvisor outer
                    && outer.getAdvice() instanceof GroupcacheInterceptor cache) {
                inner = new DefaultPointcutAdvisor(outer.getPointcut(), cache.beforeCommit());
            } else if (inner != null && advisors[i].getAdvice() instanceof TransactionInterceptor) {
                proxy.addAdvisor(i + 1, inner);
                return;
            }
        }
    }
}
