package issue

import (
	"context"
	"slices"
	"time"
)

// AllocSome is AllocCold for asks of independent callers. It returns after the first commit
// that answers any of them, so that none waits for a later commit that only others need.
func (s *Issuer) AllocSome(ctx context.Context, asks []Ask, cold []int, most time.Duration) {
	s.allocCold(ctx, asks, cold, most, true)
}

// cutShort returns what AllocSome still waits for. It acts only if all of rest waits for a commit.
func cutShort(asks []Ask, rest []pending) []pending {
	if slices.ContainsFunc(rest, func(p pending) bool { return p.wait.End == nil }) {
		return rest
	}
	if len(rest) < len(asks) {
		for _, p := range rest {
			asks[p.at].Fail(errReserving)
		}
		return nil
	}
	sent := func(p pending) bool { return p.wait.Raise != nil && p.wait.Raise.Sent() }
	if slices.ContainsFunc(rest, sent) {
		for i := range rest {
			if !sent(rest[i]) {
				rest[i].wait.End = nil
			}
		}
	}
	return rest
}
