package storelink

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Protocol is the session protocol version that this node announces in its handshake.
const Protocol = 1

// Identity identifies a session and its incarnation, which rises whenever the session is resumed:
// after a restart, and after a reconnection. Its ClusterID is empty until a store has reported one.
type Identity = arena.Identity

// Peer describes this process to the stores during the handshake.
type Peer struct {
	Node, Cluster, Addr, RedisAddr, HTTPAddr, Version string
}

// action is a side effect that the session's state machine requests. Actions must be executed in
// order.
type action any

type (
	connect struct {
		gen  uint64
		addr string
	}
	disconnect struct{ gen uint64 }
	send       struct {
		gen uint64
		up  *seqpb.SessionUp
	}
	beat struct {
		gen    uint64
		number uint64
	}
	// The leader accepted the handshake. Save the session ID to the arena before sending any batch.
	welcomed struct {
		gen     uint64
		addr    string
		welcome *seqpb.Welcome
	}
	// Give the request handlers the session's new lease. A renewal updates that lease in place.
	leased struct{ holder *lease.Holder }
	// Stop serving immediately and drop all sections.
	lost struct{ reason string }
	// Discard the arena, which is older than the stores' state. This action always follows the one
	// that stops serving.
	outdated struct{ reason string }
	// Report that the stream's first heartbeat was acknowledged, so the lease is valid.
	renewed  struct{}
	directed struct{ directive *seqpb.Directive }
	routed   struct{ routes *seqpb.RouteTable }
	// Deliver the list of keys that a failed node had in memory.
	held     struct{ keys []*seqpb.KeyRef }
	admitted struct{ users []byte }
	// Report that the node has given up all its sections and the session is over.
	ended   struct{}
	refused struct{ err *RefusedError }
	// Log that the leader has begun to refuse this node, because another session has its name.
	nameTaken struct{ message string }
	// Poll all stores for their bootstrap IDs, because one store rejected this node's cluster ID or
	// bootstrap ID.
	checkBootstrapIDs struct{}
	// Tell the Handler that the stores were wiped and bootstrapped again during this session.
	outlived struct{ ids bootstrapIDs }
)

// RefusedError is a permanent rejection by a store, such as for a wrong cluster or protocol
// version.
type RefusedError struct {
	// Addr is the address of the rejecting store. It is empty when this node refuses the stores: they
	// disagree with each other about the bootstrap ID, or their cluster version is too low.
	Addr    string
	Code    seqpb.RefusalCode
	Message string
}

func (e *RefusedError) Error() string {
	if e.Addr == "" {
		return e.Message
	}
	return fmt.Sprintf("store %s refuses this process (%v): %s", e.Addr, e.Code, e.Message)
}

type phase uint8

const (
	checkingBootstrap phase = iota
	backingOff
	opening
	handshaking // handshake sent, waiting for the reply
	attached    // handshake completed
	declining   // handshake completed, but the cluster version is too low
	finished
)

// backOffMin is the initial delay between rounds of connection attempts. The delay starts to double
// only after backOffRepeats rounds, so that the session reconnects quickly after a leader election.
const (
	backOffMin     = 20 * time.Millisecond
	backOffRepeats = 16
)

// declinePause is the time that the leader of a Set below state.MinVersion gets to end the declined session.
const declinePause = time.Second

// A name is taken for one lease after its holder has died. If the refusals go on for nameWait, with no pause
// of namePause, another process is using the name.
const (
	nameWait  = 30 * time.Second
	namePause = 5 * time.Second
)

// machine is the session's state machine. It does no I/O and is not safe for concurrent use.
type machine struct {
	peer   Peer
	stores []string
	jitter func(time.Duration) time.Duration

	id      Identity // A zero session ID makes the next handshake register a new session.
	leaving string   // why the node is leaving the cluster; empty if it is not
	// True while the bootstrap ID check is failing. The session then connects to no store.
	barred bool
	// The error from a store that rejected this node's cluster ID or bootstrap ID. It is reported
	// only after all stores have been asked for their IDs.
	contested *RefusedError
	// set is the name of the session's Set, once a store has told it.
	set string
	// recoveries lists the recoveries that this node knows of, from its arena and from the stores. The node never
	// returns to a bootstrap that one of them has superseded.
	recoveries []bootstrap

	phase phase
	// gen identifies the current stream. Events from earlier streams are ignored.
	gen  uint64
	addr string
	// When the current backoff, connection attempt or handshake times out.
	until time.Duration

	// To reconnect, the session tries the presumed leader first and then each store in turn. A
	// successful handshake resets the three counters below, and a backoff resets the first.
	hint     string
	next     int
	tries    int
	rests    int
	timeouts int
	// silent is the store that timed out last. An attempt on a lost leader would outlast the
	// election, so that store misses its turns until noTurnUntil. If it did not even accept a stream,
	// redirects to it are ignored until noRedirectUntil: followers notice the loss later.
	silent                       string
	noTurnUntil, noRedirectUntil time.Duration
	// gotRefusal is true if a store has answered in this round of attempts.
	gotRefusal bool
	// tooOld says why the last handshake was declined.
	tooOld error
	// takenSince is when the refusals for a taken name began. One after takenUntil begins them anew.
	takenSince, takenUntil time.Duration

	bugs       lease.Bugs
	ttl, every time.Duration
	lease      *lease.Holder // nil until the first handshake completes
	number     uint64        // number of the last heartbeat sent on any stream
	nextBeat   time.Duration
	// unacked holds the send times of this stream's unacknowledged heartbeats, oldest first.
	unacked []time.Duration
	// True once a heartbeat on this stream has been acknowledged.
	renewed bool
	// The round-trip time of the last acknowledged heartbeat.
	answered time.Duration
	// renewals measures those times.
	renewals backoff.Latency
	// neverRenewed is set from the timeout of a stream's first heartbeat until the next renewal.
	neverRenewed bool
	// shortOfCPU is the last result of Config.ShortOfCPU.
	shortOfCPU bool
	// directive is the version of the last section assignment received on this stream.
	directive uint64
}

func newMachine(peer Peer, stores []string, id Identity, bugs lease.Bugs, jitter func(time.Duration) time.Duration) *machine {
	if jitter == nil {
		jitter = func(d time.Duration) time.Duration { return d }
	}
	m := &machine{peer: peer, stores: slices.Clone(stores), jitter: jitter, id: id, bugs: bugs, ttl: lease.DefaultTTL}
	m.note(m.own())
	return m
}

// wake returns the deadline for the next call to the tick method.
func (m *machine) wake() (at time.Duration, ok bool) {
	switch m.phase {
	case backingOff, opening, handshaking, declining:
		return m.until, true
	case attached:
		at = m.nextBeat
		if len(m.unacked) > 0 {
			at = min(at, m.unacked[0]+m.renewalTimeout())
		}
		return at, true
	}
	return 0, false
}

// replyTimeout is how long to wait for a store's reply before trying another store. It follows the
// time that renewals take, as far as the lease leaves time to reach another leader.
func (m *machine) replyTimeout() time.Duration {
	return min(max(m.ttl/4, m.renewals.Limit()), m.ttl/2)
}

// renewalTimeout is like replyTimeout, for a heartbeat. A leader that answered the handshake but no
// heartbeat may only be far away, so the next stream waits as long as it can. So does a node that is short
// of CPU: a new stream needs a TLS handshake and a commit, which there could outlast the lease.
func (m *machine) renewalTimeout() time.Duration {
	if m.neverRenewed || m.shortOfCPU {
		return m.ttl / 2
	}
	return m.replyTimeout()
}

func (m *machine) tick(now time.Duration) []action {
	switch {
	case m.phase == backingOff && now >= m.until:
		return m.try(now)
	case (m.phase == opening || m.phase == handshaking) && now >= m.until:
		m.timeouts++
		return m.leaveSilentStore(now)
	case m.phase == declining && now >= m.until:
		return m.endDecline(now)
	case m.phase == attached && len(m.unacked) > 0 && now >= m.unacked[0]+m.renewalTimeout():
		m.neverRenewed = !m.renewed
		return m.leaveSilentStore(now)
	case m.phase == attached && now >= m.nextBeat:
		return []action{m.heartbeat(now)}
	}
	return nil
}

// try opens a stream to the next store, or backs off after all have been tried.
func (m *machine) try(now time.Duration) []action {
	if m.barred || m.tries > len(m.stores) {
		if !m.gotRefusal && m.lease != nil && m.lease.Valid(now) {
			// There is no sign of an election. The other stores may have been removed from the Set,
			// and then only the silent one can renew the lease.
			m.noTurnUntil = 0
		}
		m.tries, m.gotRefusal = 0, false
		m.phase = backingOff
		m.until = now + m.jitter(backoff.Policy{First: backOffMin, Longest: m.ttl / 4}.Ceiling(m.rests/backOffRepeats))
		m.rests++
		return nil
	}
	addr := m.hint
	m.hint = ""
	if addr == "" {
		if m.stores[m.next%len(m.stores)] == m.silent && now < m.noTurnUntil {
			m.next++
		}
		addr = m.stores[m.next%len(m.stores)]
		m.next++
	}
	m.tries++
	m.gen++
	m.addr = addr
	m.phase = opening
	// Double the timeout after each attempt that timed out. The leader may just have a slow disk,
	// and rapid retries would add to its backlog.
	m.until = now + m.replyTimeout()<<min(m.timeouts, 4)
	if m.shortOfCPU {
		m.until = max(m.until, now+m.renewalTimeout())
	}
	return []action{connect{gen: m.gen, addr: addr}}
}

func (m *machine) leaveSilentStore(now time.Duration) []action {
	m.silent, m.noTurnUntil, m.noRedirectUntil = m.addr, now+m.ttl, 0
	if m.phase == opening {
		m.noRedirectUntil = now + m.replyTimeout()
	}
	return m.leaveStream(now)
}

func (m *machine) leaveStream(now time.Duration) []action {
	left := disconnect{gen: m.gen} // This must precede the next line, which increments m.gen.
	return append([]action{left}, m.try(now)...)
}

func (m *machine) opened(gen uint64) []action {
	if gen != m.gen || m.phase != opening {
		return nil
	}
	m.phase = handshaking
	p, id := &m.peer, m.id
	return []action{send{gen: gen, up: &seqpb.SessionUp{Hello: &seqpb.Hello{
		Protocol:          Protocol,
		MaxVersion:        state.MaxVersion,
		Cluster:           p.Cluster,
		ClusterId:         id.ClusterID,
		Founding:          id.BootstrapID,
		Node:              p.Node,
		Addr:              p.Addr,
		RedisAddr:         p.RedisAddr,
		HttpAddr:          p.HTTPAddr,
		ResumeSession:     uint64(id.Session),
		ResumeIncarnation: uint32(id.Incarnation),
		Version:           p.Version,
		Pass:              []byte(id.Pass),
		Started:           m.lease == nil,
	}}}}
}

func (m *machine) broken(now time.Duration, gen uint64) []action {
	if gen != m.gen || (m.phase != opening && m.phase != handshaking && m.phase != attached) {
		return nil
	}
	return m.leaveStream(now)
}

func (m *machine) leave(reason string) []action {
	if m.leaving != "" {
		return nil
	}
	m.leaving = reason
	if m.phase != attached {
		return nil
	}
	return []action{m.sendLeaving()}
}

func (m *machine) report(now time.Duration) []action {
	if m.phase != attached {
		return nil
	}
	return []action{m.heartbeat(now)}
}

// abandon drops the session without notifying the leader. Its lease expires and its sections fail
// over as after a machine loss. A new session follows unless the node was leaving.
func (m *machine) abandon(now time.Duration, reason string) []action {
	if m.id.Session == 0 || m.phase == finished {
		return nil
	}
	out := m.lose(reason)
	if m.leaving != "" {
		return append(out, m.end()...)
	}
	return append(out, m.leaveStream(now)...)
}

func (m *machine) sendLeaving() action {
	return send{gen: m.gen, up: &seqpb.SessionUp{Leaving: &seqpb.Leaving{Reason: m.leaving}}}
}

func (m *machine) close() []action {
	if m.phase == finished {
		return nil
	}
	m.phase = finished
	return []action{disconnect{gen: m.gen}}
}

func (m *machine) down(now time.Duration, gen uint64, d *seqpb.SessionDown) []action {
	if gen != m.gen || (m.phase != handshaking && m.phase != attached) {
		return nil
	}
	if d.Refusal != nil && d.Refusal.Code != seqpb.RefusalCode_REFUSAL_NONE {
		return m.refusal(now, d.Refusal)
	}
	var out []action
	if d.Welcome != nil {
		out = append(out, m.welcome(now, d.Welcome, d.ClusterVersion)...)
	}
	if m.phase != attached {
		return out
	}
	if len(d.Users) > 0 {
		// Whoever has changed the users waits for the heartbeat that reports the new version.
		out = append(out, admitted{users: d.Users}, m.heartbeat(now))
	}
	if d.Routes != nil {
		out = append(out, routed{routes: d.Routes})
	}
	if d.Ack != nil && m.ack(now, d.Ack.Number) && !m.renewed {
		m.renewed = true
		out = append(out, renewed{})
	}
	if d.Directive != nil && d.Directive.Version >= m.directive {
		m.directive = d.Directive.Version
		out = append(out, directed{directive: d.Directive})
	}
	if len(d.Held) > 0 {
		out = append(out, held{keys: d.Held})
	}
	if d.Goodbye != nil && m.leaving != "" {
		out = append(out, m.end()...)
	}
	return out
}

func (m *machine) end() []action {
	gen := m.gen
	m.phase = finished
	m.id = Identity{ClusterID: m.id.ClusterID, BootstrapID: m.id.BootstrapID}
	m.revoke()
	return []action{ended{}, disconnect{gen: gen}}
}

func (m *machine) welcome(now time.Duration, w *seqpb.Welcome, version uint32) []action {
	if m.phase != handshaking || w.Session == 0 || w.Incarnation == 0 || w.Sections == 0 || w.TtlMs == 0 || w.MarginMs >= w.TtlMs {
		return m.leaveStream(now)
	}
	// A new session names no bootstrap ID in its hello, so stores that missed a recovery accept it.
	theirs := bootstrapOf(w.ClusterId, w.Set, w.Founding)
	if m.note(theirs); m.superseded(theirs) {
		return m.leaveStream(now)
	}
	var out []action
	if m.id.Session != 0 && terms.SessionID(w.Session) != m.id.Session {
		reason := cmp.Or(w.NotResumed, fmt.Sprintf("store %s does not know the session", m.addr))
		out = append(out, m.lose(reason)...)
	}
	if err := state.CheckMinVersion(w.Set, version); err != nil {
		return append(out, m.decline(now, w, err)...)
	}
	m.id = Identity{ClusterID: w.ClusterId, BootstrapID: w.Founding, Session: terms.SessionID(w.Session), Incarnation: terms.Incarnation(w.Incarnation), Pass: string(w.Pass)}
	m.set, m.phase = w.Set, attached
	m.tries, m.rests, m.timeouts = 0, 0, 0
	m.gotRefusal = false
	m.directive = 0
	m.renewed = false
	m.unacked = nil
	ttl, margin := time.Duration(w.TtlMs)*time.Millisecond, time.Duration(w.MarginMs)*time.Millisecond
	m.ttl = ttl
	if m.lease == nil {
		m.lease = lease.NewHolder(ttl, margin)
		m.lease.Bugs = m.bugs
		out = append(out, leased{holder: m.lease})
	} else {
		m.lease.SetLength(now, ttl, margin)
	}
	m.every = time.Duration(w.HeartbeatMs) * time.Millisecond
	if m.every <= 0 {
		m.every = m.ttl / 5
	}
	out = append(out, welcomed{gen: m.gen, addr: m.addr, welcome: w}, m.heartbeat(now))
	if m.leaving != "" {
		out = append(out, m.sendLeaving())
	}
	return out
}

// decline answers the handshake of a Set below state.MinVersion. It sends no heartbeat, so the node gets no
// lease, and it does not touch the arena, which the node's earlier binary can still resume.
func (m *machine) decline(now time.Duration, w *seqpb.Welcome, tooOld error) []action {
	m.phase, m.until = declining, now+declinePause
	m.tooOld = tooOld
	if w.Resumed {
		// Each handshake postpones the failover of the session's sections, so do not wait for another.
		return []action{m.refuseVersion()}
	}
	// End the new session, or sections that are assigned to it would wait for its lease to expire.
	return []action{send{gen: m.gen, up: &seqpb.SessionUp{Leaving: &seqpb.Leaving{Reason: "the cluster version is too low"}}}}
}

// endDecline reports the refusal, and tries again. A refusal ends the process, so it comes only now that the
// leader has had time to end the session.
func (m *machine) endDecline(now time.Duration) []action {
	m.hint, m.tries = m.addr, 0
	return append([]action{m.refuseVersion()}, m.leaveStream(now)...)
}

func (m *machine) refuseVersion() action {
	return refused{err: &RefusedError{Code: seqpb.RefusalCode_REFUSAL_WRONG_VERSION, Message: m.tooOld.Error()}}
}

// heartbeat returns the action that sends the next heartbeat. The caller must read the clock before
// the heartbeat is sent, because the lease runs from that time.
func (m *machine) heartbeat(now time.Duration) action {
	m.number++
	m.unacked = append(m.unacked, now)
	m.lease.Sent(m.number, now)
	m.nextBeat = now + m.every
	return beat{gen: m.gen, number: m.number}
}

// ack renews the lease from the send time of the given heartbeat. It returns false if that
// heartbeat was not sent on this stream or was already acknowledged.
func (m *machine) ack(now time.Duration, number uint64) bool {
	first := m.number - uint64(len(m.unacked)) + 1
	if number < first || number > m.number {
		return false
	}
	m.answered = now - m.unacked[number-first]
	m.renewals.Add(m.answered)
	m.neverRenewed = false
	m.unacked = m.unacked[number-first+1:]
	m.lease.Acked(number)
	return true
}

func (m *machine) revoke() {
	if m.lease != nil {
		m.lease.Revoke()
	}
}

func (m *machine) lose(reason string) []action {
	m.id = Identity{ClusterID: m.id.ClusterID, BootstrapID: m.id.BootstrapID}
	m.revoke()
	return []action{lost{reason: reason}}
}

func (m *machine) refusal(now time.Duration, r *seqpb.Refusal) []action {
	m.gotRefusal = true
	switch r.Code {
	case seqpb.RefusalCode_REFUSAL_NOT_LEADER:
		if r.Leader != m.addr && (r.Leader != m.silent || now >= m.noRedirectUntil) {
			m.hint = r.Leader
		}
	case seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, seqpb.RefusalCode_REFUSAL_OLD_ARENA:
		var out []action
		switch oldArena := r.Code == seqpb.RefusalCode_REFUSAL_OLD_ARENA; {
		case oldArena && m.id.Session == 0:
			return m.leaveStream(now)
		case oldArena:
			out = append(m.lose(r.Message), outdated{reason: r.Message})
		case m.id.Session != 0:
			out = m.lose(r.Message)
		}
		if m.leaving != "" {
			// The node was leaving anyway, so do not start a new session.
			return append(out, m.end()...)
		}
		m.hint = m.addr // This store is the leader, so register with it.
		return append(out, m.leaveStream(now)...)
	case seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING,
		seqpb.RefusalCode_REFUSAL_WRONG_VERSION, seqpb.RefusalCode_REFUSAL_INVALID:
		err := &RefusedError{Addr: m.addr, Code: r.Code, Message: r.Message}
		if m.id.ClusterID != "" && (r.Code == seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER || r.Code == seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING) {
			// Ask all stores for their IDs, because the rejecting store may be the misconfigured
			// one.
			m.contested = err
			return append(m.leaveStream(now), checkBootstrapIDs{})
		}
		return append([]action{refused{err: err}}, m.leaveStream(now)...)
	case seqpb.RefusalCode_REFUSAL_NODE_IN_USE:
		return append(m.nameInUse(now, r), m.leaveStream(now)...)
	}
	return m.leaveStream(now)
}

// nameInUse makes a member of a pool give up if its name stays taken. It advertises the same address as the name's
// holder. If that address leads here, this process would answer the leader's probes, and then refuse the holder's calls.
func (m *machine) nameInUse(now time.Duration, r *seqpb.Refusal) []action {
	first := now >= m.takenUntil
	m.takenUntil = now + namePause
	switch {
	case first:
		m.takenSince = now
		return []action{nameTaken{message: r.Message}}
	case now-m.takenSince >= nameWait && terms.PoolOf(m.peer.Node) != "":
		return []action{refused{err: &RefusedError{Addr: m.addr, Code: r.Code, Message: r.Message}}}
	}
	return nil
}
