package dispatch

import (
	"context"
	"slices"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Each handler in this file decodes a request into items, runs them, and encodes their results.
//
// Usually one reply answers all keys, in the order of the request. Over frames, an Alloc or a Current may
// instead get several replies, so that the keys in memory need not wait for those that need the stores:
//
//	Index      More   the reply answers
//	empty      false  all keys
//	empty      true   no key; it only lets the SDK send its next batch (firstreply.go)
//	positions  true   the keys at those positions of the request
//	positions  false  those keys, which are the last
//
// A reply's other lists, and the indexes in them, refer to the keys that it answers. The handlers set Index and
// More first, and the encoders follow them. incremental.go sends the later replies of an Alloc.

// answers is the items that one reply answers.
type answers struct {
	items []Item
	index []uint32
	more  bool
}

func (a *answers) len() int {
	if a.more || len(a.index) > 0 {
		return len(a.index)
	}
	return len(a.items)
}

func (a *answers) at(i int) *Item {
	if len(a.index) > 0 {
		i = int(a.index[i])
	}
	return &a.items[i]
}

// Routes is a node's routing table.
type Routes interface {
	GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error)
	WatchRoutes(*seqpb.RoutesRequest, seqpb.Seq_WatchRoutesServer) error
	// Versions returns the current versions of the Set map and of this Set's route table. If the
	// caller's versions are older, it also returns the changes.
	Versions(callerMap, callerSet uint64) (mapVersion, setVersion uint64, changes *seqpb.RouteTable)
}

// Seq implements the seqpb.Seq service for both the frames protocol and gRPC, by running each
// request through the pipeline. It deliberately embeds no default implementation, so that a new RPC
// cannot bypass the pipeline.
type Seq struct {
	p        *Pipeline
	protocol Protocol
}

var _ seqpb.Seq = (*Seq)(nil)

// Seq returns the Seq service for the given protocol, which must be Frames or GRPC.
func (p *Pipeline) Seq(protocol Protocol) *Seq { return &Seq{p, protocol} }

// reply returns either the reply or the error.
func reply[R any](rep *R, err error) (*R, error) {
	if err != nil {
		return nil, err
	}
	return rep, nil
}

// Alloc implements seqpb.Seq.
func (s *Seq) Alloc(ctx context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	rep := &seqpb.AllocReply{}
	return reply(rep, s.alloc(CallerOf(ctx, s.protocol), q, rep))
}

// AllocInline implements frames.InlineSeq.
func (s *Seq) AllocInline(l *access.Login, q *seqpb.AllocRequest, rep *seqpb.AllocReply, wait func() context.Context) error {
	return s.alloc(Caller{Protocol: s.protocol, Login: l, BeforeWait: wait}, q, rep)
}

func (s *Seq) alloc(c Caller, q *seqpb.AllocRequest, rep *seqpb.AllocReply) error {
	return s.p.Serve(Alloc, c, func(r *Request) (err error) {
		if err := r.decodeAlloc(q); err != nil {
			return r.retryIfSpaceIsNew(err, q.MapVersion)
		}
		if err := r.runBatch(); err != nil {
			return err
		}
		s.encodeAlloc(rep, r, q.MapVersion, q.SetVersion)
		return nil
	})
}

// encodeAlloc writes the results of the items that rep answers. It adds the routes that the caller lacks.
func (s *Seq) encodeAlloc(rep *seqpb.AllocReply, r *Request, callerMap, callerSet uint64) {
	answered := answers{r.Items, rep.Index, rep.More}
	rep.Congested, rep.TookMs = s.p.Congested(Alloc), r.tookMs()
	rep.First = zeros(rep.First, answered.len())
	for i := range rep.First {
		it := answered.at(i)
		rep.WindowSinceMs = max(rep.WindowSinceMs, it.WindowSinceMs)
		if it.Err != nil {
			rep.Failures = append(rep.Failures, failureOf(it.Err).At(i))
			continue
		}
		rep.First[i] = uint64(it.Before + 1)
		if it.Replayed {
			rep.Replayed = append(rep.Replayed, uint32(i))
		}
		for _, g := range it.Gaps {
			rep.Discontinuities = append(rep.Discontinuities, &seqpb.Discontinuity{Index: uint32(i), From: uint64(g.From), To: uint64(g.To)})
		}
	}
	rep.MapVersion, rep.SetVersion, rep.Routes = s.p.cfg.Routes.Versions(callerMap, callerSet)
}

// Current implements seqpb.Seq.
func (s *Seq) Current(ctx context.Context, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	rep := &seqpb.CurrentReply{}
	return reply(rep, s.current(CallerOf(ctx, s.protocol), q, rep, nil))
}

// CurrentInline implements frames.InlineSeq.
func (s *Seq) CurrentInline(l *access.Login, q *seqpb.CurrentRequest, rep *seqpb.CurrentReply, wait func() context.Context) error {
	return s.current(Caller{Protocol: s.protocol, Login: l, BeforeWait: wait}, q, rep, nil)
}

// current serves a read request, which is a Diff if it has the readers' last numbers. If early is not nil, it
// may get a first reply.
func (s *Seq) current(c Caller, q *seqpb.CurrentRequest, rep *seqpb.CurrentReply, early func(*seqpb.CurrentReply)) error {
	op := Current
	if len(q.Last) > 0 {
		op = Diff
	}
	return s.p.Serve(op, c, func(r *Request) error {
		r.decodeTimeout(q.TimeoutMs)
		if err := r.decodeKeys(q.Space, q.Uids, q.Names); err != nil {
			return r.retryIfSpaceIsNew(err, q.MapVersion)
		}
		if op == Diff {
			if err := r.setLast(q.Last); err != nil {
				return err
			}
		}
		if early != nil {
			rep.Index = s.answerEarly(r, q, early)
		}
		if err := r.runBatch(); err != nil {
			return err
		}
		s.encodeCurrent(rep, r, q)
		return nil
	})
}

// answerEarly sends the keys that are in memory ahead, if others must wait. It returns the Index of the last reply.
func (s *Seq) answerEarly(r *Request, q *seqpb.CurrentRequest, send func(*seqpb.CurrentReply)) (rest []uint32) {
	// In an exact space the early reply is empty, and only invites the next request.
	if r.Items[0].Space.Exact && s.p.Congested(r.op) {
		return nil
	}
	if r.TryRun(); r.err != nil || !r.Pending() {
		return nil
	}
	first := &seqpb.CurrentReply{Index: r.positions(true), More: true}
	s.encodeCurrent(first, r, q)
	r.turn.Leave() // A slow reader can block the reply.
	send(first)
	return r.positions(false)
}

// encodeCurrent is like encodeAlloc, for a read.
func (s *Seq) encodeCurrent(rep *seqpb.CurrentReply, r *Request, q *seqpb.CurrentRequest) {
	answered := answers{r.Items, rep.Index, rep.More}
	rep.Congested, rep.TookMs = s.p.Congested(Current), r.tookMs()
	rep.Current = zeros(rep.Current, answered.len())
	if len(q.Last) > 0 {
		rep.InHoles = make([]int64, len(rep.Current))
	}
	for i := range rep.Current {
		if it := answered.at(i); it.Err != nil {
			rep.Failures = append(rep.Failures, failureOf(it.Err).At(i))
		} else {
			rep.Current[i] = uint64(it.Value)
			it.Presence.Record(&rep.Presence, i, len(rep.Current))
			if it.Diff {
				rep.InHoles[i] = it.InGaps
			}
		}
	}
	rep.MapVersion, rep.SetVersion, rep.Routes = s.p.cfg.Routes.Versions(q.MapVersion, q.SetVersion)
}

// Advance implements seqpb.Seq.
func (s *Seq) Advance(ctx context.Context, q *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	rep := &seqpb.AdvanceReply{}
	return reply(rep, s.p.Serve(Advance, CallerOf(ctx, s.protocol), func(r *Request) error {
		if err := r.decodeAdvance(q); err != nil {
			return r.retryIfSpaceIsNew(err, q.MapVersion)
		}
		if err := r.runBatch(); err != nil {
			return err
		}
		rep.TookMs = r.tookMs()
		rep.Current, rep.Before = make([]uint64, len(r.Items)), make([]uint64, len(r.Items))
		for i := range r.Items {
			it := &r.Items[i]
			if it.Err != nil {
				rep.Failures = append(rep.Failures, failureOf(it.Err).At(i))
				continue
			}
			rep.Current[i], rep.Before[i] = uint64(it.Value), uint64(it.Before)
			it.Presence.Record(&rep.Presence, i, len(r.Items))
			if it.Advanced() {
				rep.Raised = append(rep.Raised, uint32(i))
			}
		}
		rep.MapVersion, rep.SetVersion, rep.Routes = s.p.cfg.Routes.Versions(q.MapVersion, q.SetVersion)
		return nil
	}))
}

// Gaps implements seqpb.Seq. Its reply cannot list failures, so one failed key fails the whole
// call.
func (s *Seq) Gaps(ctx context.Context, q *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	rep := &seqpb.GapsReply{}
	return reply(rep, s.p.Serve(Gaps, CallerOf(ctx, s.protocol), func(r *Request) error {
		r.decodeTimeout(0)
		uids, names := status.KeysOfGaps(q)
		if err := r.decodeKeys(q.Space, uids, names); err != nil {
			return r.retryIfSpaceIsNew(err, q.MapVersion)
		}
		if err := r.Step(Gaps); err != nil {
			return failureOf(err)
		}
		rep.TookMs = r.tookMs()
		for i := range r.Items {
			rep.MaxSeq = append(rep.MaxSeq, r.Items[i].MaxSeq)
			for _, g := range r.Items[i].Gaps {
				rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(i), From: uint64(g.From), To: uint64(g.To), Cause: g.Cause})
			}
		}
		return nil
	}))
}

// WatchKeys implements seqpb.Seq.
func (s *Seq) WatchKeys(q *seqpb.WatchKeysRequest, out seqpb.Seq_WatchKeysServer) error {
	if editable, ok := out.(editableStream); ok && q.Editable && s.protocol == Frames {
		return s.p.watchEditable(q, editable)
	}
	return s.p.Serve(Watch, CallerOf(out.Context(), s.protocol), func(r *Request) error {
		if err := r.decodeKeys(q.Space, q.Uids, q.Names); err != nil {
			return r.retryIfSpaceIsNew(err, q.MapVersion)
		}
		return r.Watch(WatchOptions{IntervalMs: q.IntervalMs}, out.Send)
	})
}

// GetRoutes implements seqpb.Seq.
func (s *Seq) GetRoutes(ctx context.Context, q *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	if q.Cluster != "" { // A new client does not usually know the name yet.
		flow := admission.Flow{Class: admission.Routes, User: userOf(access.LoginOf(ctx)), Group: q.Set}
		if s.p.cfg.Admission.AwaitPoll(ctx, admission.Work{Flow: flow, Keys: 1, Timeout: s.p.cfg.MaxWait}) != nil {
			return nil, status.ErrOverloaded
		}
	}
	return serveKeyless(ctx, s.p, s.protocol, GetRoutes, s.p.cfg.Routes.GetRoutes, q)
}

// WatchRoutes implements seqpb.Seq.
func (s *Seq) WatchRoutes(q *seqpb.RoutesRequest, out seqpb.Seq_WatchRoutesServer) error {
	return s.p.Serve(WatchRoutes, CallerOf(out.Context(), s.protocol), func(r *Request) error {
		return serveStream(r, out.Send, func(out stream[*seqpb.RouteTable]) error { return s.p.cfg.Routes.WatchRoutes(q, out) })
	})
}

// runBatch calls Run. For a single-key gRPC request, it turns the key's error into the call's
// error, so that standard gRPC error handling and retries apply.
func (r *Request) runBatch() error {
	err := r.Run()
	if err == nil && r.caller.Protocol == GRPC && len(r.Items) == 1 && r.Items[0].Err != nil {
		return failureOf(r.Items[0].Err)
	}
	return err
}

// zeros returns n zeros, in the memory of b if that suffices.
func zeros(b []uint64, n int) []uint64 {
	b = slices.Grow(b[:0], n)[:n]
	clear(b)
	return b
}
