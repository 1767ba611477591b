package requestid

import (
	"crypto/hmac"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// keepFor is how long a received cache is kept while this node waits to be assigned the
	// section. It allows for a leader election that delays the handover.
	keepFor = 30 * time.Second
	// stageMax limits the total memory of received caches that are not in use yet.
	stageMax = 64 << 20
	// entryBytes and windowBytes are the in-memory sizes of a record and a stagedCache.
	entryBytes  = 48
	windowBytes = 256
)

// Stage holds the deduplication caches of sections that are about to be assigned to this node. It
// belongs to one session.
type Stage struct {
	clusterID string
	session   terms.SessionID
	pass      []byte
	limit     int

	mu sync.Mutex
	// opened holds the epoch in which this node last started serving each section. A received
	// deduplication cache is ignored unless it is for a later epoch.
	opened []terms.Epoch
	kept   map[terms.Section]*stagedCache
	bytes  int
}

// stagedCache holds the chunks of one section's cache that have arrived so far.
type stagedCache struct {
	epoch    terms.Epoch
	from     uint64 // the sender's session ID, or 0 for a local copy saved by Keep
	taken    uint64
	skewMS   int64     // how far this machine's wall clock is ahead of the sender's
	parts    []*Export // nil for a chunk that has not arrived
	received int
	bytes    int
	until    time.Time
}

// NewStage returns a Stage for the given session and its secret, in a Set with the given number of
// sections.
func NewStage(clusterID string, session terms.SessionID, pass []byte, sections uint32) *Stage {
	return &Stage{
		clusterID: clusterID, session: session, pass: pass, limit: stageMax,
		opened: make([]terms.Epoch, sections), kept: map[terms.Section]*stagedCache{},
	}
}

// Take handles the Peer.TakeWindow RPC, which delivers chunks of deduplication caches. It either
// rejects the whole request or stores every chunk that is not outdated.
func (s *Stage) Take(req *seqpb.TakeWindowRequest) *seqpb.TakeWindowReply {
	switch {
	case req.ClusterId != s.clusterID:
		return refuse(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "this is cluster %s", s.clusterID)
	case req.ToSession != uint64(s.session):
		return refuse(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "this is session %d, not %d", s.session, req.ToSession)
	case req.FromSession == 0 || req.FromSession == req.ToSession:
		return refuse(seqpb.RefusalCode_REFUSAL_INVALID, "invalid transfer from session %d to session %d", req.FromSession, req.ToSession)
	}
	exports := make([]Export, len(req.Parts))
	for i, p := range req.Parts {
		var err error
		if exports[i], err = read(req, p); err != nil {
			return refuse(seqpb.RefusalCode_REFUSAL_INVALID, "%v", err)
		}
		if int(p.Section) >= len(s.opened) {
			return refuse(seqpb.RefusalCode_REFUSAL_INVALID, "section %d of %d", p.Section, len(s.opened))
		}
		// Authenticate the sender by checking an HMAC that the leader gives only to the section's
		// current owner.
		if !hmac.Equal(p.Permit, state.Permit(s.pass, terms.SessionID(req.FromSession), terms.Section(p.Section), terms.Epoch(p.Epoch))) {
			return refuse(seqpb.RefusalCode_REFUSAL_INVALID, "section %d is not owned by session %d at epoch %d", p.Section, req.FromSession, p.Epoch)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepLocked()
	need := 0
	for _, e := range exports {
		need += e.bytes()
	}
	if s.bytes+need > s.limit {
		s.dropOwnLocked()
	}
	if s.bytes+need > s.limit {
		return refuse(seqpb.RefusalCode_REFUSAL_BUSY, "deduplication caches of %d bytes wait for their sections, at "+
			"most %d are kept", s.bytes, s.limit)
	}
	for i, p := range req.Parts {
		s.put(req.FromSession, p, exports[i])
	}
	return &seqpb.TakeWindowReply{}
}

func refuse(code seqpb.RefusalCode, format string, args ...any) *seqpb.TakeWindowReply {
	return &seqpb.TakeWindowReply{Refusal: &seqpb.Refusal{Code: code, Message: fmt.Sprintf(format, args...)}}
}

func (s *Stage) put(from uint64, p *seqpb.WindowPart, e Export) {
	no, epoch := terms.Section(p.Section), terms.Epoch(p.Epoch)
	if epoch <= s.opened[no] {
		return
	}
	w := s.kept[no]
	switch {
	case w == nil:
	case epoch < w.epoch, epoch == w.epoch && p.TakenMs < w.taken:
		return
	case epoch > w.epoch, p.TakenMs > w.taken, from != w.from, len(w.parts) != int(p.Parts):
		s.dropLocked(no)
		w = nil
	}
	if w == nil {
		w = &stagedCache{epoch: epoch, from: from, taken: p.TakenMs, skewMS: skewFrom(p.TakenMs), parts: make([]*Export, p.Parts)}
		s.kept[no] = w
	}
	w.until = time.Now().Add(keepFor)
	if w.parts[p.Part] != nil {
		return
	}
	w.parts[p.Part] = &e
	w.received++
	w.bytes += e.bytes()
	s.bytes += e.bytes()
}

// Keep saves a local copy of a section's cache during a handover, in case the section is assigned
// back to this node. The copy is valid only for the given epoch, which must be the section's next
// one. By any later epoch, another node may have served requests.
func (s *Stage) Keep(no terms.Section, epoch terms.Epoch, e Export) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepLocked()
	if s.kept[no] != nil || epoch <= s.opened[no] || s.bytes+e.bytes() > s.limit {
		return
	}
	s.kept[no] = &stagedCache{epoch: epoch, parts: []*Export{&e}, received: 1, bytes: e.bytes(), until: time.Now().Add(keepFor)}
	s.bytes += e.bytes()
}

func (e *Export) bytes() int { return len(e.Entries)*entryBytes + windowBytes }

// Open removes and returns the cache received for a section that this node starts to serve in epoch
// e. It returns false unless a complete cache was received for exactly that epoch.
func (s *Stage) Open(no terms.Section, e terms.Epoch) (_ Export, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened[no] = max(s.opened[no], e)
	w := s.kept[no]
	if w == nil {
		return Export{}, false
	}
	if w.epoch > e {
		return Export{}, false // Keep the cache, because this node may own the section in that later epoch.
	}
	s.dropLocked(no)
	if w.epoch != e || w.received != len(w.parts) {
		return Export{}, false
	}
	all := *w.parts[0]
	all.Entries = slices.Grow(all.Entries, (len(w.parts)-1)*len(all.Entries))
	for _, part := range w.parts[1:] {
		if part.Since != all.Since {
			return Export{}, false
		}
		all.Entries = append(all.Entries, part.Entries...)
	}
	return all.shifted(w.skewMS), true
}

// Sweep discards the staged caches that are older than keepFor.
func (s *Stage) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepLocked()
}

// Bytes returns the approximate memory that the staged caches use.
func (s *Stage) Bytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

func (s *Stage) sweepLocked() {
	now := time.Now()
	for no, w := range s.kept {
		if now.After(w.until) {
			s.dropLocked(no)
		}
	}
}

// dropOwnLocked evicts the local copies saved by Keep, which are rarely needed, to free memory for
// caches from other nodes.
func (s *Stage) dropOwnLocked() {
	for no, w := range s.kept {
		if w.from == 0 {
			s.dropLocked(no)
		}
	}
}

func (s *Stage) dropLocked(no terms.Section) {
	s.bytes -= s.kept[no].bytes
	delete(s.kept, no)
}
