package node

// Forwards reports whether the node has ever forwarded a request over the network.
func (a *Alloc) Forwards() bool {
	a.forward.mu.Lock()
	defer a.forward.mu.Unlock()
	return a.forward.c != nil
}
