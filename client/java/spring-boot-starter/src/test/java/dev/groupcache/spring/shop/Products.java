// A service on Hibernate, with the annotations that an ordinary application has.
package dev.groupcache.spring.shop;

import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceContext;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

@Transactional
public class Products {
    @PersistenceContext
    private EntityManager entities;

    public long create(String name) {
        Product product = new Product();
        product.setName(name);
        entities.persist(product);
        return product.getId();
    }

    public Product find(long id) {
        return entities.find(Product.class, id);
    }

    @Cacheable("names")
    public String name(long id) {
        return find(id).getName();
    }

    /** Its transaction saves nothing. */
    @Cacheable("descriptions")
    @Transactional(readOnly = true)
    public String describe(long id) {
        Product product = find(id);
        return product == null ? "gone" : product.getName() + " " + product.getTags();
    }

    @Cacheable(cacheNames = "names", key = "#id")
    public String nameAndThen(long id, Runnable afterRead) {
        String name = find(id).getName();
        afterRead.run();
        return name;
    }

    @CacheEvict(cacheNames = "names", key = "#id")
    public void rename(long id, String name) {
        find(id).setName(name);
    }

    @CacheEvict(cacheNames = "names", key = "#id")
    public void renameAndThen(long id, String name, Runnable beforeCommit) {
        find(id).setName(name);
        beforeCommit.run();
    }

    @CacheEvict(cacheNames = "names", key = "#id")
    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void renameInNewTransaction(long id, String name) {
        find(id).setName(name);
    }

    @CacheEvict(cacheNames = "names", allEntries = true)
    public void renameAndEvictAll(long id, String name) {
        find(id).setName(name);
    }

    @CachePut(cacheNames = "names", key = "#id")
    public String renameAndPut(long id, String name) {
        find(id).setName(name);
        return name;
    }

    @CacheEvict(cacheNames = "names", key = "#id", beforeInvocation = true)
    public void evictAndRename(long id, String name, Runnable beforeCommit) {
        find(id).setName(name);
        beforeCommit.run();
    }
}
