// Listens to the application's transaction managers, and moves the cache advice outside the transaction advice.
package dev.groupcache.spring;

import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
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
            moveCacheOutward(proxy);
            followIntoTransaction(proxy);
        }
        return bean;
    }

    /**
     * Outside, a call can wait for another's load, and a hit takes no connection. Only neighbors change places, because
     * any other advice may be an access check, which a hit must not skip.
     */
    private static void moveCacheOutward(Advised proxy) {
        Advisor[] advisors = proxy.getAdvisors();
        for (int i = 1; i < advisors.length; i++) {
            if (advisors[i].getAdvice() instanceof GroupcacheInterceptor
                    && advisors[i - 1].getAdvice() instanceof TransactionInterceptor) {
                proxy.removeAdvisor(i);
                proxy.addAdvisor(i - 1, advisors[i]);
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
