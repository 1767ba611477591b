package client

import (
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A run is a sequence of request IDs that have the same random run number and a rising count. The client starts a new
// run after it has been idle for runPause. A process that starts from a memory snapshot has usually been idle for
// that long, so it does not share a run with other copies of the snapshot.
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
	// The salt tells apart the copies of a process that start from one snapshot. No copy starts within a
	// millisecond, so one new salt per millisecond is enough.
	if now != g.usedMS {
		g.salt, g.usedMS = kernelRandom(), now
	}
	id := terms.SaltedID(g.run, g.salt, g.count)
	g.count++
	return id
}

// expired ends the run of an ID that the stores have refused. Another process may have the same run with a higher
// count, and the stores would then refuse this client's next IDs too.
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
