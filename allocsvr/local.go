package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Local is the in-process API of a Server. Callers build their keys with terms.Space.
type Local struct{ s *Server }

// Local returns the API for in-process callers.
func (s *Server) Local() Local { return Local{s} }

// AllocOne issues n consecutive numbers for one key. The error is always a *status.Failure, even if
// the arguments are invalid or the node is not serving. The call waits until ctx's deadline, and no
// longer than Config.MaxWait.
func (l Local) AllocOne(ctx context.Context, key terms.Key, n uint32, requestID *[issue.IDBytes]byte) (issue.Result, error) {
	if _, err := l.s.awaitServing(func() context.Context { return ctx }, l.s.cfg.MaxWait); err != nil {
		return issue.Result{}, err
	}
	asks := [1]issue.Ask{{Key: key, N: n, ID: requestID}}
	l.AllocEach(ctx, asks[:], l.s.cfg.MaxWait)
	return asks[0].Result, asks[0].Err
}

// AllocEach sets the result or error of every Ask. A key that appears twice gets its numbers in
// slice order. Keys that need a range reservation wait concurrently, up to the given timeout. The
// other keys cause no heap allocation.
func (l Local) AllocEach(ctx context.Context, asks []issue.Ask, wait time.Duration) {
	if sv := l.admit(asks); sv != nil {
		sv.issuer.Alloc(ctx, asks, min(wait, l.s.cfg.MaxWait))
	}
}

// admit validates the request and sets Err on each invalid Ask. It returns nil if it rejects all of
// them because of a request-level error.
func (l Local) admit(asks []issue.Ask) *serving {
	sv, err := l.servingFor(len(asks))
	for i := range asks {
		a := &asks[i]
		if a.Result, a.Err = (issue.Result{}), err; err == nil {
			a.Err = sv.check(a)
		}
	}
	return sv
}

func (v *serving) check(a *issue.Ask) error {
	switch {
	case a.N == 0 || a.N > v.cfg.MaxN:
		return invalid("count %d is outside [1, %d]", a.N, v.cfg.MaxN)
	case !v.Spaces().Have(a.Key):
		return invalid("there is no space %d", a.Key.Space)
	}
	return nil
}

func (l Local) servingFor(keys int) (*serving, error) {
	sv, err := l.s.currentServing()
	if err == nil && keys > l.s.cfg.MaxBatchKeys {
		sv, err = nil, invalid("%d keys in one request, at most %d are allowed: split it", keys, l.s.cfg.MaxBatchKeys)
	}
	return sv, err
}
