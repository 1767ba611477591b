package raftnode

// Only a restart of all stores can roll a Set's data back unnoticed, because a store that keeps running
// knows its peers' generation tokens. After such a restart, the first leader compares the data with the
// backups, and waits for the evidence of the AllocSvrs. The handshake passes the result on to each store that starts
// later, so that elections and rolling restarts wait for neither.

// Verified reports whether a leader has served or closed the Set since all of its stores were last down.
func (g *Group) Verified() bool { return g.host.verified.Load() }

// MarkVerified records that the Set's data is current, or that the Set is closed.
func (g *Group) MarkVerified() {
	if !g.host.verified.Swap(true) {
		close(g.host.markedVerified)
	}
}

// announceVerified tells the members at once. They would otherwise learn it with the next generation token.
func (g *Group) announceVerified() {
	select {
	case <-g.host.markedVerified:
		g.host.handshakeAll(g.servers())
	case <-g.leaving:
	}
}
