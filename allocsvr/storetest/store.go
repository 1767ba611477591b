package storetest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// Config configures a Store. The zero value is usable.
type Config struct {
	Sections uint32
	Spaces   []terms.Space
	TTL      time.Duration
	// Auto makes the store assign each unowned section to the node that has the fewest sections.
	Auto bool
	// Keys stores the per-key state. If it is nil, a map is used.
	Keys state.Keys
	Bugs state.Bugs
}

// Store is a store leader that a test controls. Its methods are safe for concurrent use.
type Store struct{ leader }

// leader simulates the store leader's handling of sessions. Its message handlers lock mu, and its
// other methods require the caller to hold mu.
type leader struct {
	cfg   Config
	clock clock.Clock
	ctx   context.Context
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu       sync.Mutex
	state    *state.State
	index    uint64
	feed     *changefeed.Log
	heard    map[terms.SessionID]time.Duration
	streams  map[terms.SessionID]*clientStream
	revoking map[terms.Section]terms.SessionID // intended next owner of each section being handed over; 0 for none
	version  uint64
	executed []state.Batch
	refused  string // if set, every handshake is rejected as WRONG_CLUSTER with this text
	unready  bool
	// beats holds the number of each session's last heartbeat.
	beats              map[terms.SessionID]uint64
	bootstrapOverrides map[string]string
}

// ClusterID is the cluster ID of every Store.
const ClusterID = "test-cluster-id"

// New starts a store, which the caller must Close.
func New(cfg Config) *Store {
	cfg.Sections = cmp.Or(cfg.Sections, 8)
	if cfg.Spaces == nil {
		cfg.Spaces = terms.DefaultSpaces()
	}
	cfg.TTL = cmp.Or(cfg.TTL, 2*time.Second)
	if cfg.Keys == nil {
		cfg.Keys = state.NewMapKeys()
	}
	s := &Store{leader{
		cfg: cfg, clock: clock.Go(), state: state.New(cfg.Keys),
		heard: map[terms.SessionID]time.Duration{}, streams: map[terms.SessionID]*clientStream{},
		revoking: map[terms.Section]terms.SessionID{}, beats: map[terms.SessionID]uint64{}, bootstrapOverrides: map[string]string{},
	}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.bootstrap("first")
	s.wg.Go(s.expireLoop)
	return s
}

func (l *leader) bootstrap(bootstrapID string) {
	l.state.Bugs = l.cfg.Bugs
	l.feed = changefeed.New(changefeed.Capacity, l.index)
	l.state.OnExactChange = l.feed.Add
	l.apply(state.Genesis{Cluster: "test", ClusterID: ClusterID, Set: "s1", BootstrapID: bootstrapID, Sections: l.cfg.Sections, Spaces: l.cfg.Spaces}.OwningAll())
}

// Close ends every stream and waits for the store's goroutines.
func (s *Store) Close() {
	s.stop()
	s.wg.Wait()
}

// apply applies a command. The caller must hold mu, unless the store is not shared yet.
func (l *leader) apply(c state.Command) state.Reply {
	l.index++
	l.feed.Begin(l.index)
	defer l.feed.End()
	return l.state.Apply(l.index, c)
}

func givesUp(kind state.OpKind) bool { return kind == state.OpRelease || kind == state.OpDecline }

func (l *leader) execute(req *seqpb.ExecuteRequest) *seqpb.ExecuteReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unready {
		return &seqpb.ExecuteReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_NOT_READY, Message: "told so"}}
	}
	c, err := codec.DecodeCommand(req.Batch)
	b, ok := c.(state.Batch)
	if own := l.state.Meta.Genesis.BootstrapID; req.Founding != own {
		return &seqpb.ExecuteReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, Message: "bootstrap ID " + own}}
	}
	if err != nil || !ok || req.ClusterId != ClusterID {
		return &seqpb.ExecuteReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_INVALID, Message: fmt.Sprint(err)}}
	}
	for i := range b.Ops {
		if op := &b.Ops[i]; op.Kind == state.OpRelease {
			op.Next = l.revoking[op.Section]
		}
	}
	before := l.state.Meta.RouteVersion
	rep := l.apply(b)
	l.executed = append(l.executed, b)
	if rep.Refusal == state.OK {
		for i := range b.Ops {
			if givesUp(b.Ops[i].Kind) && rep.Results[i].Refusal == state.OK {
				delete(l.revoking, b.Ops[i].Section)
			}
		}
	}
	if l.state.Meta.RouteVersion != before {
		l.changed()
	}
	return &seqpb.ExecuteReply{Outcome: codec.EncodeReply(nil, rep)}
}

func keyOf(r *seqpb.KeyRef) terms.Key {
	return terms.Key{Space: terms.SpaceID(r.Space), Hi: r.Hi, Lo: r.Lo}
}

func (l *leader) read(req *seqpb.ReadRequest) *seqpb.ReadReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	rep := &seqpb.ReadReply{WithGaps: req.WithGaps}
	if req.Granted != nil {
		rep.Granted = l.granted(req.Granted)
	}
	for i, k := range req.Keys {
		if key := keyOf(k); l.state.MaySpeak(key) {
			value, presence := l.state.Lookup(key)
			presence.Record(&rep.Presence, i, len(req.Keys))
			rep.Value = append(rep.Value, uint64(value))
			if req.WithGaps {
				for _, g := range l.state.Gaps(key) {
					rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(i), From: uint64(g.From), To: uint64(g.To)})
				}
			}
		} else {
			rep.Value, rep.Elsewhere = append(rep.Value, 0), append(rep.Elsewhere, uint32(i))
		}
	}
	return rep
}

func (l *leader) readFeed(ctx context.Context, q *seqpb.FeedRequest) *seqpb.ReadReply {
	page, err := changefeed.Serve(ctx, q, func(read func(*changefeed.Log)) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		read(l.feed)
		return nil
	})
	if err != nil {
		return &seqpb.ReadReply{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)}
	}
	return &seqpb.ReadReply{Feed: page}
}

// granted returns all counters of a takeover in one page. It finds none if the keys cannot be listed.
func (l *leader) granted(q *seqpb.GrantedScan) *seqpb.GrantedPage {
	var b parcel.Builder
	if keys, ok := l.state.Keys.(*state.MapKeys); ok {
		keys.Each(func(k terms.Key, rec state.Record) bool {
			c, ok := l.state.GrantedCounter(terms.SessionID(q.Session), k, rec, keys.Gaps(k))
			if ok && uint32(k.Space) == q.Space && slices.Contains(q.Sections, uint32(k.Section(l.cfg.Sections))) {
				b.Add(c)
			}
			return true
		})
	}
	page := &seqpb.GrantedPage{}
	for _, part := range b.Parts() {
		page.Parts = append(page.Parts, []byte(part))
	}
	return page
}

func (l *leader) readGaps(req *seqpb.ReadGapsRequest) *seqpb.ReadGapsReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	rep := &seqpb.ReadGapsReply{}
	for i, k := range req.Keys {
		if !l.state.MaySpeak(keyOf(k)) {
			return &seqpb.ReadGapsReply{Elsewhere: true}
		}
		for _, g := range l.state.Gaps(keyOf(k)) {
			rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(i), From: uint64(g.From), To: uint64(g.To), Cause: "machine loss"})
		}
	}
	return rep
}

func (l *leader) expireLoop() {
	t := time.NewTicker(l.cfg.TTL / 20)
	defer t.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-t.C:
		}
		l.mu.Lock()
		now, before := l.clock.Now(), l.state.Meta.RouteVersion
		for id, at := range l.heard {
			if now > at+l.cfg.TTL {
				l.expire(id)
			}
		}
		if l.state.Meta.RouteVersion != before {
			l.changed()
		}
		l.mu.Unlock()
	}
}

func (l *leader) expire(id terms.SessionID) {
	ses := l.state.Meta.Sessions[id]
	if ses == nil {
		return
	}
	l.apply(state.Expire{Session: id, Incarnation: ses.Incarnation})
	delete(l.heard, id)
	for sec, next := range l.revoking {
		if next == id || l.state.Meta.Sections[sec].Owner == 0 {
			delete(l.revoking, sec)
		}
	}
}

// Sends every session its section assignment and the current routes. If Config.Auto is set, unowned
// sections are assigned first.
func (l *leader) changed() {
	if l.cfg.Auto {
		l.place()
	}
	l.version++
	routes := l.routes()
	for id, st := range l.streams {
		st.push(&seqpb.SessionDown{Directive: l.directive(id), Routes: routes})
		if ses := l.state.Meta.Sessions[id]; ses != nil && ses.Leaving && len(l.state.Owned(id)) == 0 {
			l.apply(state.Leave{Session: id, Incarnation: ses.Incarnation, Done: true})
			delete(l.heard, id)
			st.push(&seqpb.SessionDown{Goodbye: &seqpb.Goodbye{}})
			delete(l.streams, id)
		}
	}
}

func (l *leader) fewest(but terms.SessionID) (best terms.SessionID) {
	least := int(l.cfg.Sections) + 1
	for id := range l.heard {
		if n := len(l.state.Owned(id)); id != but && l.state.Eligible(id) && (n < least || n == least && id < best) {
			best, least = id, n
		}
	}
	return best
}

func (l *leader) place() {
	for i := range l.state.Meta.Sections {
		if l.state.Meta.Sections[i].Owner != 0 {
			continue
		}
		if to := l.fewest(0); to != 0 {
			l.apply(state.Assign{Assignments: []state.Assignment{{Section: terms.Section(i), To: to}}})
		}
	}
}

func (l *leader) directive(id terms.SessionID) *seqpb.Directive {
	d := &seqpb.Directive{Version: l.version, Frozen: l.frozen(), Closed: l.state.Meta.Closed}
	for _, o := range l.state.Owned(id) {
		d.Section = append(d.Section, uint32(o.Section))
		d.Epoch = append(d.Epoch, uint64(o.Epoch))
		if len(l.state.Sections[o.Section].Unclean) > 0 {
			d.Lost = append(d.Lost, uint32(o.Section))
		}
		if l.state.Sections[o.Section].Packed {
			d.Parcels = append(d.Parcels, status.Parcel(o.Section, l.state.Parcels[o.Section]))
		}
		if to, ok := l.revoking[o.Section]; ok {
			d.Revoke = append(d.Revoke, uint32(o.Section))
			ses := l.state.Meta.Sessions[to]
			if ses == nil {
				d.NextSession, d.NextEpoch = append(d.NextSession, 0), append(d.NextEpoch, 0)
				continue
			}
			d.NextSession, d.NextEpoch = append(d.NextSession, uint64(to)), append(d.NextEpoch, uint64(o.Epoch+1))
			d.Next = append(d.Next, &seqpb.NextOwner{Session: uint64(to), Addr: ses.Addr})
		}
	}
	return d
}
