// Where the entry of one call is, and how it is encoded.
package dev.groupcache.spring;

import dev.groupcache.Group;

/** It is made on the caller's thread, because the codec can depend on the tenant. The group uses that codec. */
record Location(String key, ValueCodec codec, Group<Entry> group) {}
