// Closes the client after all other beans, which may evict while they are destroyed.
package dev.groupcache.spring;

import dev.groupcache.GroupcacheClient;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.AbstractBeanDefinition;

/** Spring destroys beans in the reverse order of their creation, and creates post-processors first. */
final class ClientCloser implements BeanFactoryPostProcessor, BeanPostProcessor, DisposableBean {
    private final Set<String> names = ConcurrentHashMap.newKeySet();
    private final List<GroupcacheClient> clients = new CopyOnWriteArrayList<>();

    /** Takes over the clients that Spring would close, also one that the application defines. */
    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
        for (String name : beans.getBeanNamesForType(GroupcacheClient.class, false, false)) {
            if (beans.containsBeanDefinition(name) && isClosedBySpring(beans.getBeanDefinition(name))) {
                beans.getBeanDefinition(name).setDestroyMethodName("");
                names.add(name);
            }
        }
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof GroupcacheClient client && names.contains(name)) {
            clients.add(client);
        }
        return bean;
    }

    @Override
    public void destroy() {
        clients.forEach(GroupcacheClient::close);
    }

    private static boolean isClosedBySpring(BeanDefinition definition) {
        String method = definition.getDestroyMethodName();
        boolean closes = method == null || method.equals("close") || method.equals(AbstractBeanDefinition.INFER_METHOD);
        return closes && definition.isSingleton();
    }
}
