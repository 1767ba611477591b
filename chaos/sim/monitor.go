package sim

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/journal"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// monitor inspects every reply that an AllocSvr sends, including those that the network then drops.
// A number issued twice is a violation even if no client sees it.
type monitor struct {
	mu     sync.Mutex
	issued map[string][]span
	// asked counts, for each key, the numbers in all requests that may have allocated.
	asked map[string]int64
	// reported has the highest value that a watch or the gateway has reported for each key.
	reported map[string]uint64
	found    []string
	events   *journal.Ring
	// failed is closed at the first violation.
	failed chan struct{}
	// ghosts records the allocations that no client received, because the network duplicated the
	// request or lost the reply.
	ghosts *history.Log
	// These two lists record the numbers that the servers issued, for comparison with what the
	// clients received.
	repeatable []repeatable
	answered   []issue
	stamp      func() int64
}

func newMonitor(events *journal.Ring, rec *history.Recorder) *monitor {
	return &monitor{issued: map[string][]span{}, asked: map[string]int64{}, reported: map[string]uint64{}, events: events, failed: make(chan struct{}), ghosts: rec.Client(), stamp: rec.Stamp}
}

// The arrived method starts tracking an Alloc request when it reaches a server. It ignores all
// other messages.
func (m *monitor) arrived(srv *network.Process, msg *network.Message) network.Answerer {
	req, ok := msg.Body.(*seqpb.AllocRequest)
	if !ok || strings.HasPrefix(msg.From, crowdHost) {
		return nil
	}
	f := &trackedAlloc{m: m, by: srv.Host, req: req, copied: msg.Copy}
	for i := range max(len(req.Uids), len(req.Names)) {
		m.addAsked(keyText(req, i), int64(count(req, i)))
		f.reported = append(f.reported, m.reportedFor(keyText(req, i)))
		repeatable := i < len(req.RequestIds) && len(req.RequestIds[i]) > 0
		if !msg.Copy && !repeatable {
			continue
		}
		id := m.ghosts.Call(history.Op{Kind: history.Alloc, Key: keyText(req, i), N: count(req, i)})
		// The request may consume numbers, so its outcome is unknown until the server replies.
		m.ghosts.Return(id, history.Op{Outcome: history.Unknown, Err: "canceled"})
		f.ghosts = append(f.ghosts, ghost{id: id, index: i, repeatable: repeatable})
	}
	return f
}

func (m *monitor) addAsked(key string, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked[key] += n
}

func (m *monitor) askedFor(key string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.asked[key]
}

type trackedAlloc struct {
	m      *monitor
	by     string
	req    *seqpb.AllocRequest
	copied bool
	ghosts []ghost
	// reported has what watches had reported for each key when the request arrived.
	reported []uint64
}

// A ghost is a possible allocation that no client receives, caused by a duplicated request or a
// lost reply.
type ghost struct {
	id, index  int
	repeatable bool
}

// noEffect is the outcome of a request that allocated nothing.
var noEffect = history.Op{Outcome: history.Failed, Err: "canceled"}

func (f *trackedAlloc) Leaves(reply *network.Message) {
	rep := reply.Body.(*seqpb.AllocReply)
	f.m.alloc(f.by, f.req, rep)
	if !f.copied {
		f.m.answers(issuesOf(f.by, f.m.stamp(), f.req, rep))
	}
	idle := idleKeys(rep)
	f.checkAboveReported(rep, idle)
	// A replayed answer still counts, because the AllocSvr may have sent this request to the stores twice.
	for _, failure := range rep.Failures {
		if i := int(failure.Index); !inDoubt(rep, i) {
			f.m.addAsked(keyText(f.req, i), -int64(count(f.req, i)))
		}
	}
	for _, g := range f.ghosts {
		if inDoubt(rep, g.index) {
			continue
		}
		if idle[uint32(g.index)] {
			f.m.ghosts.Return(g.id, noEffect)
			continue
		}
		a := history.Op{Outcome: history.OK, First: int64(rep.First[g.index]), Count: count(f.req, g.index)}
		for _, d := range rep.Discontinuities {
			if int(d.Index) == g.index {
				a.GapFrom, a.GapTo = int64(d.From), int64(d.To)
			}
		}
		if !g.repeatable {
			f.m.ghosts.Return(g.id, a)
			continue
		}
		r := repeatable{ghost: g.id, key: keyText(f.req, g.index), answer: a}
		copy(r.id[:], f.req.RequestIds[g.index])
		f.m.mu.Lock()
		f.m.repeatable = append(f.m.repeatable, r)
		f.m.mu.Unlock()
	}
}

func (m *monitor) alloc(by string, req *seqpb.AllocRequest, rep *seqpb.AllocReply) {
	idle := idleKeys(rep)
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, first := range rep.First {
		// A reply from the deduplication cache is recorded too, because the server may never have
		// sent the original reply.
		replayed := slices.Contains(rep.Replayed, uint32(i))
		if idle[uint32(i)] && !replayed {
			continue
		}
		key := keyText(req, i)
		if first == 0 {
			m.violationLocked("%s answered number 0 for %s without a failure", by, key)
			continue
		}
		s := span{first: first, last: first + uint64(count(req, i)) - 1, by: by, replayed: replayed}
		if i < len(req.RequestIds) {
			copy(s.id[:], req.RequestIds[i])
		}
		m.issue(key, s)
	}
}

// The issue method adds a range of issued numbers to the key's sorted list, and reports a violation
// if it overlaps another range.
func (m *monitor) issue(key string, s span) {
	spans := m.issued[key]
	at := sort.Search(len(spans), func(i int) bool { return spans[i].first > s.first })
	if at > 0 {
		if was := &spans[at-1]; was.first == s.first && was.last == s.last && was.id == s.id && (was.replayed || s.replayed) {
			was.replayed = was.replayed && s.replayed
			return
		}
	}
	if at > 0 && spans[at-1].last >= s.first {
		m.violationLocked("duplicate: %s issued %d..%d of %s, %s had issued %d..%d",
			s.by, s.first, s.last, key, spans[at-1].by, spans[at-1].first, spans[at-1].last)
	}
	if at < len(spans) && spans[at].first <= s.last {
		m.violationLocked("duplicate: %s issued %d..%d of %s, %s had issued %d..%d",
			s.by, s.first, s.last, key, spans[at].by, spans[at].first, spans[at].last)
	}
	m.issued[key] = slices.Insert(spans, at, s)
}

// span is the range first..last of one allocation, and the node that issued it.
type span struct {
	first, last uint64
	by          string
	id          history.RequestID
	// replayed is true if these numbers have appeared only in replies from the deduplication cache.
	replayed bool
}

func (m *monitor) answers(issues []issue) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answered = append(m.answered, issues...)
}

// An issue is one allocation as the server saw it. The client may not have received the numbers.
type issue struct {
	key   string
	id    history.RequestID
	first int64
	n     uint32
	by    string
	at    int64
	// The added field is set if the SDK generated the request ID because the caller gave none.
	added bool
}

func issuesOf(by string, at int64, req *seqpb.AllocRequest, rep *seqpb.AllocReply) (all []issue) {
	idle := idleKeys(rep)
	for i, first := range rep.First {
		if idle[uint32(i)] {
			continue
		}
		x := issue{key: keyText(req, i), first: int64(first), n: count(req, i), by: by, at: at}
		if i < len(req.RequestIds) {
			copy(x.id[:], req.RequestIds[i])
		}
		all = append(all, x)
	}
	return all
}

type repeatable struct {
	ghost  int
	key    string
	id     history.RequestID
	answer history.Op
}

// settle checks the numbers that servers issued against those that clients received. Numbers that
// no client received because of a retry are added to the history.
func (m *monitor) settle(h *history.History) {
	clients := *h
	clients.Ops = slices.DeleteFunc(slices.Clone(h.Ops), func(o history.Op) bool { return o.Client == m.ghosts.Number() })
	// A request ID that no caller supplied was generated by the SDK.
	callers := map[history.RequestID]bool{}
	for i := range clients.Ops {
		callers[clients.Ops[i].Request] = true
	}
	for i := range m.answered {
		m.answered[i].added = !m.answered[i].id.IsZero() && !callers[m.answered[i].id]
	}
	for _, x := range unreportedIssues(m.answered, &clients) {
		m.violation("told that nothing was allocated: %s gave %d..%d of %s to a call that was told so, or was given others", x.by, x.first, x.first+int64(x.n)-1, x.key)
	}
	type taken struct {
		key   string
		id    history.RequestID
		first int64
	}
	all := map[taken]bool{}
	for i := range clients.Ops {
		if o := &clients.Ops[i]; o.Outcome == history.OK {
			all[taken{o.Key, o.Request, o.First}] = true
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.repeatable {
		if !callers[r.id] {
			r.id = history.RequestID{}
		}
		if t := (taken{r.key, r.id, r.answer.First}); all[t] {
			m.ghosts.Return(r.ghost, noEffect)
		} else {
			m.ghosts.Return(r.ghost, r.answer)
		}
	}
}

// unreportedIssues returns the server-side allocations that no client call accounts for. A call
// accounts for an allocation if it received the numbers or has an unknown outcome. A call with a
// request ID may be retried, and so can account for several.
func unreportedIssues(issues []issue, h *history.History) (all []issue) {
	type call struct {
		key string
		id  history.RequestID
		n   uint32
	}
	type numbers struct {
		key   string
		first int64
	}
	told := map[numbers]bool{}
	open := map[call][]int64{} // start times of the calls that may have consumed numbers
	accepted := map[call]int64{}
	for i := range h.Ops {
		o := &h.Ops[i]
		c := call{o.Key, o.Request, o.N}
		if at, ok := accepted[c]; o.Kind == history.Alloc && o.Outcome != history.Failed && (!ok || o.Call < at) {
			accepted[c] = o.Call
		}
		switch {
		case o.Kind != history.Alloc || o.Outcome == history.Failed:
		case !o.Request.IsZero() || o.Outcome == history.Unknown:
			open[c] = append(open[c], o.Call)
		default:
			told[numbers{o.Key, o.First}] = true
		}
	}
	for _, calls := range open {
		slices.Sort(calls)
	}
	slices.SortFunc(issues, func(a, b issue) int { return int(a.at - b.at) })
	for _, x := range issues {
		if x.added {
			if at, ok := accepted[call{x.key, history.RequestID{}, x.n}]; !ok || at > x.at {
				all = append(all, x)
			}
			continue
		}
		if x.id.IsZero() && told[numbers{x.key, x.first}] {
			continue
		}
		c := call{x.key, x.id, x.n}
		calls := open[c]
		switch {
		case len(calls) == 0 || calls[0] > x.at:
			all = append(all, x)
		case x.id.IsZero():
			open[c] = calls[1:]
		}
	}
	return all
}

func (m *monitor) violation(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.violationLocked(format, args...)
}

func (m *monitor) violationLocked(format string, args ...any) {
	s := fmt.Sprintf(format, args...)
	m.events.Tell("VIOLATION   %s", s)
	if len(m.found) == 0 {
		close(m.failed)
	}
	if len(m.found) < 20 {
		m.found = append(m.found, s)
	}
}

func (m *monitor) violations() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.found
}

// last returns the highest number that was issued or reported for each key.
func (m *monitor) last() map[terms.Key]terms.Seq {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[terms.Key]terms.Seq{}
	for key, spans := range m.issued {
		if k, err := parseKey(key); err == nil {
			all[k] = terms.Seq(spans[len(spans)-1].last)
		}
	}
	for key, value := range m.reported {
		if k, err := parseKey(key); err == nil && value > 0 {
			all[k] = max(all[k], terms.Seq(value))
		}
	}
	return all
}

// idleKeys returns the indexes of the keys that the reply reports as failed or deduplicated.
func idleKeys(rep *seqpb.AllocReply) map[uint32]bool {
	if len(rep.Failures) == 0 && len(rep.Replayed) == 0 {
		return nil
	}
	idle := map[uint32]bool{}
	for _, f := range rep.Failures {
		idle[f.Index] = true
	}
	for _, i := range rep.Replayed {
		idle[i] = true
	}
	return idle
}

func inDoubt(rep *seqpb.AllocReply, i int) bool {
	for _, f := range rep.Failures {
		if int(f.Index) == i {
			return f.Code == seqpb.Code_CODE_UNKNOWN_RESULT
		}
	}
	return false
}

func count(req *seqpb.AllocRequest, i int) uint32 {
	if len(req.Counts) > 0 {
		return req.Counts[i]
	}
	return 1
}

func keyText(req *seqpb.AllocRequest, i int) string {
	if len(req.Uids) > 0 {
		return fmt.Sprintf("%s/%d", req.Space, req.Uids[i])
	}
	return req.Space + "/" + req.Names[i]
}
