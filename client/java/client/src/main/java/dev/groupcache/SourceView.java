// The moment at which a transaction, or another view of the data source, began.
package dev.groupcache;

import dev.groupcache.internal.near.Moment;

/**
 * The start of a view of the data source, such as a transaction or a persistence context. What is read in it may be as
 * old as the view, so it is cached only if the key's owner confirms that nothing has invalidated the key since.
 */
public final class SourceView {
    private final Moment began = Moment.now();

    private SourceView() {}

    /** Call this <em>before</em> the view begins. */
    public static SourceView begin() {
        return new SourceView();
    }

    Moment began() {
        return began;
    }
}
