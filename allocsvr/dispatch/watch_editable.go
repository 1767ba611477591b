package dispatch

import (
	"context"
	"sync"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// editableStream is a watch whose client can send further requests.
type editableStream interface {
	seqpb.Seq_WatchKeysServer
	// Recv must return once the handler has.
	Recv() (*seqpb.WatchKeysRequest, error)
}

// errAccessChanged ends a stream of which some keys may no longer be allowed. The client opens a new one,
// on which exactly those are refused.
var errAccessChanged = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "the user's permissions have changed, or a cutover has begun: watch the keys again")

// editableWatch admits the edits of one stream. The stream carries the keys of many callers of an SDK,
// so a key is refused alone.
type editableWatch struct {
	p      *Pipeline
	caller Caller
	space  string
	// callerMap is the version of the caller's Set map at the start.
	callerMap uint64
	// cutover is the one that was running at the start, if any.
	cutover *access.Cutover

	mu sync.Mutex
	// The watch keeps no names. prefix is the longest start that all admitted ones share, which is enough
	// to check a user's restriction. spaceName is empty until a key has been admitted.
	spaceName string
	prefix    []byte
	// spaceID and exact describe the space as it was then.
	spaceID terms.SpaceID
	exact   bool
}

// watchEditable serves a watch whose keys change. Each edit passes the pipeline as a request of its own.
func (p *Pipeline) watchEditable(q *seqpb.WatchKeysRequest, out editableStream) error {
	w := &editableWatch{p: p, caller: CallerOf(out.Context(), Frames), space: q.Space, callerMap: q.MapVersion, cutover: p.cfg.Guard.Cutover()}
	first, err := w.admit(q)
	if err != nil && Retryable(err) {
		return err
	}
	if w.spaceName == "" { // No key was admitted, so this caller may not hold a stream.
		return out.Send(refusalsOf(first))
	}
	user := w.caller.Login.Caller().User
	if q.User != "" && w.caller.Login.IsNode() {
		user = q.User
	}
	resumable := w.resumable(q)
	if resumable != nil && w.exact { // The keys of an ordinary space move with their sections.
		leaving, exit := p.cfg.WatchHandover.Enter()
		defer exit()
		if leaving == nil && q.Resume != nil {
			return errLeaving
		}
		resumable.Leaving = leaving
	}
	ctx, release := w.caller.Login.Hold(out.Context(), w.stillAllowed)
	defer release()
	intervalMs := q.IntervalMs
	return p.serveWatch(ctx, false, func(ctx context.Context) error {
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		edits := make(chan keywatch.Edit, 1)
		edits <- first
		go func() { end(w.receive(ctx, out, edits)) }()
		err := p.cfg.Local.Watch(nil, intervalMs, keywatch.Subscriber{
			Context: ctx, Send: out.Send, Account: p.cfg.WatchLimits.Keys.Account(user), Edits: edits,
			Resumable: resumable,
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	})
}

// resumable returns nil unless the first request asks for positions.
func (w *editableWatch) resumable(q *seqpb.WatchKeysRequest) *keywatch.Resumable {
	if !q.Resumable {
		return nil
	}
	r := &keywatch.Resumable{Space: w.spaceID, From: q.Resume}
	// A caller that may read the empty name has no prefix. A cutover restricts keys in its own way.
	r.WholeSpace = q.Resume != nil && w.cutover == nil && w.caller.Login.Key(w.spaceName, nil) == nil
	if r.WholeSpace {
		w.prefix = nil // The stream must end if the user gets any prefix.
	}
	return r
}

func refusalsOf(edit keywatch.Edit) *seqpb.KeyValues {
	m := &seqpb.KeyValues{}
	for i, k := range edit.Add {
		m.Failures = append(m.Failures, k.Failure.At(i))
	}
	return m
}

// receive passes the client's edits on, and returns why the stream must end.
func (w *editableWatch) receive(ctx context.Context, in editableStream, edits chan<- keywatch.Edit) error {
	for {
		q, err := in.Recv()
		if err != nil {
			return err
		}
		edit, _ := w.admit(q) // The edit reports an error for each of its keys.
		// The permissions may have changed since the keys were checked.
		if err := w.stillAllowed(); err != nil {
			return err
		}
		select {
		case edits <- edit:
		case <-ctx.Done():
			return nil
		}
	}
}

// admit checks the keys of a request. An error has refused all of them.
func (w *editableWatch) admit(q *seqpb.WatchKeysRequest) (keywatch.Edit, error) {
	edit := keywatch.Edit{Remove: q.Remove, Add: make([]keywatch.NewKey, len(q.Uids)+len(q.Names))}
	edit.Resumed, edit.ResumeDone = q.Resumed, q.ResumeDone
	var refusal error
	admitted := false
	// An SDK merges the keys of its callers, so an edit may have more than one request may.
	size := max(1, w.p.cfg.MaxKeys)
	for from := 0; from < len(edit.Add); from += size {
		to := min(from+size, len(edit.Add))
		uids, names := q.Uids, q.Names // A request that has both is refused.
		if len(names) == 0 {
			uids = uids[from:to]
		} else if len(uids) == 0 {
			names = names[from:to]
		}
		refusal = w.admitKeys(uids, names, edit.Add[from:to])
		admitted = admitted || refusal == nil
	}
	if admitted {
		return edit, nil
	}
	return edit, refusal
}

// admitKeys fills in the outcome of each key. An error has refused all of them.
func (w *editableWatch) admitKeys(uids []uint64, names []string, keys []keywatch.NewKey) error {
	err := w.p.Serve(Watch, w.caller, func(r *Request) error {
		if err := r.decodeKeys(w.space, uids, names); err != nil {
			return r.retryIfSpaceIsNew(err, w.callerMap)
		}
		if err := r.caller.Login.Spend(1); err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		for i := range r.Items {
			refusal := status.FailureOf(r.screen(r.Items[i : i+1]))
			keys[i] = keywatch.NewKey{Key: r.Items[i].Key, Failure: refusal}
			if refusal == nil {
				w.include(&r.Items[i])
			}
		}
		return nil
	})
	if refusal := status.FailureOf(err); refusal != nil {
		for i := range keys {
			keys[i].Failure = refusal
		}
	}
	return err
}

// include shortens the prefix so that it covers a key. The caller must hold w.mu.
func (w *editableWatch) include(it *Item) {
	if w.spaceName == "" {
		w.spaceName, w.prefix = it.Space.Name, append([]byte(nil), it.Name...)
		w.spaceID, w.exact = it.Space.ID, it.Space.Exact
	}
	shared := 0
	for shared < min(len(w.prefix), len(it.Name)) && w.prefix[shared] == it.Name[shared] {
		shared++
	}
	w.prefix = w.prefix[:shared]
}

// stillAllowed repeats the access checks after the user list or the Redis cutover has changed.
func (w *editableWatch) stillAllowed() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	login, cutover := w.caller.Login, w.p.cfg.Guard.Cutover()
	cutoverBegan := cutover != nil && (w.cutover == nil || w.cutover.ID != cutover.ID) && !login.ProvenNode()
	if cutoverBegan || login.May(Watch.rule) != nil || login.Key(w.spaceName, w.prefix) != nil {
		return errAccessChanged
	}
	return nil
}
