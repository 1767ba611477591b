package msglog

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
)

// A semaphore admits goroutines in order of arrival. Calls wait at semaphores instead of
// in the database, where each of them would hold a connection. All Logs of a process that use the
// same pool share their semaphores. A semaphore exists only while a goroutine holds it or waits for it.
//
// To avoid deadlocks, a goroutine enters semaphores in the order of their kinds.
type semaphore struct {
	slots chan struct{}
	users int // guarded by semaphores.Mutex
	// done tells the waiting goroutines that a holder has done the work that they came for.
	done atomic.Bool
}

type semaphoreKind int

const (
	conversationSemaphore semaphoreKind = iota // the appends to one conversation
	fanOutSemaphore                            // the fan-outs of one message ID
	admissionSemaphore                         // the appends between allocation and the first transaction
	sharingSemaphore                           // the same, for calls of Append that join batches
	batchSemaphore                             // the batches that write to one table
	sharedWritesSemaphore                      // the batches of all tables, and their members that continue alone
	absentSemaphore                            // the readers that wait for one absent number
	voidSemaphore                              // the readers' void attempts in one conversation
	allVoidsSemaphore                          // the void attempts of all conversations
	sqliteSemaphore                            // all write transactions on SQLite
)

type semaphoreKey struct {
	db          *sql.DB
	kind        semaphoreKind
	table, name string
	seq         int64
}

var semaphores = struct {
	sync.Mutex
	byKey map[semaphoreKey]*semaphore
}{byKey: map[semaphoreKey]*semaphore{}}

// enter waits for one of a semaphore's slots. The leave function may be called more than once.
func enter(ctx context.Context, key semaphoreKey, slots int) (g *semaphore, leave func(), err error) {
	semaphores.Lock()
	g = semaphores.byKey[key]
	if g == nil {
		g = &semaphore{slots: make(chan struct{}, slots)}
		semaphores.byKey[key] = g
	}
	g.users++
	semaphores.Unlock()

	forget := func() {
		semaphores.Lock()
		defer semaphores.Unlock()
		g.users--
		if g.users == 0 {
			delete(semaphores.byKey, key)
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

// sharingAppendsMax replaces appendsMax for calls of Append that join batches, because a connection serves
// many of those at once. The limits below must not grow with it: several processes would then have more than
// fenceWidth numbers under way in one conversation.
func (l *Log) sharingAppendsMax() int { return 8 * l.appendsMax() }

// voidsMax is how many void attempts may hold connections at once.
func (l *Log) voidsMax() int { return max(l.appendsMax()/4, 1) }

// conversationAppendsMax is how many appends to one conversation may be under way. It leaves half
// of the pool to other conversations. It does not exceed fenceWidth, so that a process's own
// appends never look like a long gap.
func (l *Log) conversationAppendsMax() int { return min(max(l.appendsMax()/2, 2), fenceWidth) }
