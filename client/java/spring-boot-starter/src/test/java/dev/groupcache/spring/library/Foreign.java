// A class from outside the application, which notices when it is constructed from an entry.
package dev.groupcache.spring.library;

import java.io.IOException;
import java.io.ObjectInputStream;
import java.io.Serializable;
import java.util.concurrent.atomic.AtomicInteger;

public final class Foreign implements Serializable {
    public static final AtomicInteger RESTORED = new AtomicInteger();

    private static final long serialVersionUID = 1;

    private String name = "foreign";

    public String getName() {
        return name;
    }

    public void setName(String name) {
        RESTORED.incrementAndGet();
        this.name = name;
    }

    private void readObject(ObjectInputStream in) throws IOException, ClassNotFoundException {
        RESTORED.incrementAndGet();
        in.defaultReadObject();
    }
}
