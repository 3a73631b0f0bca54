// An entity with a lazy collection and a lazy reference.
package dev.groupcache.spring.shop;

import jakarta.persistence.ElementCollection;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import java.io.Serializable;
import java.util.HashSet;
import java.util.Set;

@Entity
@SuppressWarnings("serial")
public class Product implements Serializable {
    @Id
    @GeneratedValue
    private Long id;

    private String name;

    @ElementCollection
    private Set<String> tags = new HashSet<>(Set.of("sale"));

    @ManyToOne(fetch = FetchType.LAZY)
    private Product successor;

    public Long getId() {
        return id;
    }

    public String getName() {
        return name;
    }

    public void setName(String name) {
        this.name = name;
    }

    public Set<String> getTags() {
        return tags;
    }

    public void setTags(Set<String> tags) {
        this.tags = tags;
    }

    public Product getSuccessor() {
        return successor;
    }

    public void setSuccessor(Product successor) {
        this.successor = successor;
    }
}
