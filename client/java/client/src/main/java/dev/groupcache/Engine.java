// The parts of a client that its groups use.
package dev.groupcache;

import dev.groupcache.internal.Transport;

record Engine(Transport transport, Threads threads, Repairs repairs) {}
