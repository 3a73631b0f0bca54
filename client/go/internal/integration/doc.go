// Package integration tests the client and the fake against node processes, on Linux.
//
// GROUPCACHE_NODE is the absolute path of groupcache-node. `cargo xtask test clients` builds it and runs these tests.
package integration
