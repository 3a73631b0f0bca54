// Records the start of each web request, which bounds the age of open-in-view's persistence context.
package dev.groupcache.spring;

import dev.groupcache.SourceView;
import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import java.io.IOException;
import java.util.Optional;

final class RequestStartFilter implements Filter {
    private static final String ATTRIBUTE = RequestStartFilter.class.getName();

    private final Scopes scopes;

    RequestStartFilter(Scopes scopes) {
        this.scopes = scopes;
    }

    @Override
    public void doFilter(ServletRequest request, ServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        // An asynchronous request passes again, and keeps its persistence context.
        if (request.getAttribute(ATTRIBUTE) == null) {
            request.setAttribute(ATTRIBUTE, Optional.ofNullable(scopes.newView()));
        }
        Optional<?> start = (Optional<?>) request.getAttribute(ATTRIBUTE);
        SourceView previous = scopes.swapRequest((SourceView) start.orElse(null));
        try {
            chain.doFilter(request, response);
        } finally {
            scopes.swapRequest(previous);
        }
    }
}
