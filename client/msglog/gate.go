package msglog

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
)

// A gate is a semaphore that admits goroutines in order of arrival. Calls wait at gates instead of
// in the database, where each of them would hold a connection. All Logs of a process that use the
// same pool share their gates. A gate exists only while a goroutine holds it or waits for it.
//
// To avoid deadlocks, a goroutine enters gates in the order of their kinds.
type gate struct {
	slots chan struct{}
	users int // guarded by gates.Mutex
	// done tells the waiting goroutines that a holder has done the work that they came for.
	done atomic.Bool
}

type gateKind int

const (
	conversationGate gateKind = iota // the appends to one conversation
	fanOutGate                       // the fan-outs of one message ID
	admissionGate                    // the appends between allocation and the first transaction
	absentGate                       // the readers that wait for one absent number
	voidGate                         // the readers' void attempts in one conversation
	allVoidsGate                     // the void attempts of all conversations
	sqliteGate                       // all write transactions on SQLite
)

type gateKey struct {
	db          *sql.DB
	kind        gateKind
	table, name string
	seq         int64
}

var gates = struct {
	sync.Mutex
	byKey map[gateKey]*gate
}{byKey: map[gateKey]*gate{}}

// enter waits for one of a gate's slots. The leave function may be called more than once.
func enter(ctx context.Context, key gateKey, slots int) (g *gate, leave func(), err error) {
	gates.Lock()
	g = gates.byKey[key]
	if g == nil {
		g = &gate{slots: make(chan struct{}, slots)}
		gates.byKey[key] = g
	}
	g.users++
	gates.Unlock()

	forget := func() {
		gates.Lock()
		defer gates.Unlock()
		g.users--
		if g.users == 0 {
			delete(gates.byKey, key)
		}
	}
	select {
	case g.slots <- struct{}{}:
		return g, sync.OnceFunc(func() { <-g.slots; forget() }), nil
	case <-ctx.Done():
		forget()
		return nil, nil, ctx.Err()
	}
}

// appendsMax is how many appends may hold numbers for which they have not yet tried a transaction.
// More than the database can serve at once would only let those numbers become overdue.
func (l *Log) appendsMax() int {
	pool := l.db.Stats().MaxOpenConnections
	switch {
	case l.cfg.Dialect == SQLite:
		return 8
	case pool == 0:
		return 64
	}
	return pool
}

// voidsMax is how many void attempts may hold connections at once.
func (l *Log) voidsMax() int { return max(l.appendsMax()/4, 1) }

// conversationAppendsMax is how many appends to one conversation may be under way. It leaves half
// of the pool to other conversations. It does not exceed fenceWidth, so that a process's own
// appends never look like a long gap.
func (l *Log) conversationAppendsMax() int { return min(max(l.appendsMax()/2, 2), fenceWidth) }
