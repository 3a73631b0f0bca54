// Says why a key or a value cannot be kept exactly.
package dev.groupcache.spring;

import java.io.IOException;

/** It is an {@link IOException}, so that the hooks of object streams can throw it. */
final class NotCacheableException extends IOException {
    private static final long serialVersionUID = 1;

    NotCacheableException(String reason) {
        super(reason);
    }

    NotCacheableException(String reason, Throwable cause) {
        super(reason, cause);
    }
}
