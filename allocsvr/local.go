package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// A call for keys in this process: each Ask and Read holds its answer.
type (
	Ask    = issue.Ask
	Result = issue.Result
	Read   = issue.Read
)

// Failure is why one key of a well-formed request got nothing. Nothing was issued for it.
type Failure = status.Failure

// ErrWouldWait is what AllocReady and CurrentReady say of a key that only a call
// which may wait can answer. Nothing was issued for it.
var ErrWouldWait = issue.ErrWouldWait

// Local is a Server as callers in its process see it: they make their keys themselves,
// with terms.Space.
type Local struct{ s *Server }

// Local is for callers in this process.
func (s *Server) Local() Local { return Local{s} }

// AllocOne issues n consecutive numbers of one key. The error is a *status.Failure, also when
// the call was wrong or the node does not serve at all. It waits at most until ctx's
// deadline, or Config.MaxWait.
func (l Local) AllocOne(ctx context.Context, key terms.Key, n uint32, requestID *[issue.IDBytes]byte) (Result, error) {
	sv, err := l.s.arrived(func() context.Context { return ctx }, l.s.cfg.MaxWait)
	if err != nil {
		return Result{}, err
	}
	asks := [1]Ask{{Key: key, N: n, ID: requestID}}
	if err := sv.check(&asks[0]); err != nil {
		return Result{}, err
	}
	sv.issuer.Alloc(ctx, asks[:], l.s.cfg.MaxWait)
	return asks[0].Result, asks[0].Err
}

// AllocEach answers every ask. A key that is asked for twice gets its numbers in the
// order of the asks. Those that have to wait do so together, at most for wait. Warm
// keys cost no allocation.
func (l Local) AllocEach(ctx context.Context, asks []Ask, wait time.Duration) {
	if sv := l.admit(asks); sv != nil {
		sv.issuer.Alloc(ctx, asks, min(wait, l.s.cfg.MaxWait))
	}
}

// AllocReady is AllocEach for callers that must not wait: it answers the asks that
// can be answered now, and gives the others ErrWouldWait. It reports how many those
// are. Nothing was allocated for them; AllocEach goes on with them, in their order.
func (l Local) AllocReady(asks []Ask) (waiting int) {
	sv := l.admit(asks)
	if sv == nil {
		return 0
	}
	cold := sv.issuer.AllocReady(asks, nil)
	for _, i := range cold {
		asks[i].Fail(ErrWouldWait)
	}
	return len(cold)
}

// admit gives the asks that are wrong in themselves their errors. nil: all have one.
func (l Local) admit(asks []Ask) *serving {
	sv, err := l.presentFor(len(asks))
	for i := range asks {
		a := &asks[i]
		if a.Result, a.Err = (Result{}), err; err == nil {
			a.Err = sv.check(a)
		}
	}
	return sv
}

// check says what is wrong with an ask in itself.
func (v *serving) check(a *Ask) error {
	switch {
	case a.N == 0 || a.N > v.cfg.MaxN:
		return invalid("count %d is outside [1, %d]", a.N, v.cfg.MaxN)
	case !v.Spaces().Have(a.Key):
		return invalid("there is no space %d", a.Key.Space)
	}
	return nil
}

// presentFor is present, for that many keys at once.
func (l Local) presentFor(keys int) (*serving, error) {
	sv, err := l.s.present()
	if err == nil && keys > l.s.cfg.MaxBatchKeys {
		sv, err = nil, invalid("%d keys in one request, at most %d are allowed: split it", keys, l.s.cfg.MaxBatchKeys)
	}
	return sv, err
}

// CurrentEach reads the last number issued of each key; see AllocEach. Its error
// for a key that is wrong is that of all.
func (l Local) CurrentEach(ctx context.Context, reads []Read, wait time.Duration) {
	if sv := l.admitReads(reads); sv != nil {
		sv.issuer.Current(ctx, reads, min(wait, l.s.cfg.MaxWait))
	}
}

// CurrentReady is to CurrentEach what AllocReady is to AllocEach.
func (l Local) CurrentReady(reads []Read) (waiting int) {
	sv := l.admitReads(reads)
	if sv == nil {
		return 0
	}
	cold := sv.issuer.ReadReady(reads)
	for _, i := range cold {
		reads[i].Err = ErrWouldWait
	}
	return len(cold)
}

func (l Local) admitReads(reads []Read) *serving {
	sv, err := l.presentFor(len(reads))
	for i := range reads {
		if err == nil && !sv.Spaces().Have(reads[i].Key) {
			sv, err = nil, invalid("there is no space %d", reads[i].Key.Space)
		}
	}
	for i := range reads {
		reads[i].Value, reads[i].Err = 0, err
	}
	return sv
}
