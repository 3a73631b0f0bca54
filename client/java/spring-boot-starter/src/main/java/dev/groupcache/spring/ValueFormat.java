// How objects are stored.
package dev.groupcache.spring;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import org.springframework.core.ResolvableType;

interface ValueFormat {
    /** The first byte of its entries. */
    byte tag();

    /** Fails unless {@link #read} restores the value exactly. */
    byte[] write(Object value, ResolvableType declared) throws IOException, ClassNotFoundException;

    /** Fails if a class is not allowed, or has changed. */
    Object read(ByteArrayInputStream data) throws IOException, ClassNotFoundException;
}
