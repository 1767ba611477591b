package client

import (
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// runPause is the idle time that ends a run. A process that starts from a snapshot has usually been idle
// for that long, and then shares not even a run with its copies.
const runPause = time.Minute

// requestIDs generates the request IDs that terms.Salted describes. The zero value is ready for use.
type requestIDs struct {
	mu sync.Mutex
	idRun
}

type idRun struct {
	run  uint32
	salt uint64
	// count is that of the next ID. At 0, a new run begins.
	count uint16
	// usedMS is read from the wall clock, because the monotonic one may stand still in a snapshot.
	usedMS int64
}

func (g *requestIDs) next() [16]byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now().UnixMilli()
	if g.count == 0 || now-g.usedMS > runPause.Milliseconds() {
		g.run, g.count = uint32(kernelRandom()), 0
	}
	if now != g.usedMS { // No copy starts within a millisecond, so that is fresh enough.
		g.salt, g.usedMS = kernelRandom(), now
	}
	id := terms.SaltedID(g.run, g.salt, g.count)
	g.count++
	return id
}

// expired ends the run of an ID that the stores have refused. Another process may be ahead in that run,
// so that they would refuse the next IDs too.
func (g *requestIDs) expired(id [16]byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if terms.SameRun(id, terms.SaltedID(g.run, 0, 0)) {
		g.count = 0
	}
}

func kernelRandom() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}
