// Access to the global state, for tests.

package mailgun

// Disconnect restores the state before the first Connect, for groups that are created later.
func Disconnect() {
	registry.Lock()
	defer registry.Unlock()
	registry.client = nil
	hasWarnedOfNoCluster.Store(false)
}
