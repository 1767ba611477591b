package health

import "github.com/seqsvr/seqsvr/internal/terms"

// PoolTooSmall means that a Set's only AllocSvr is a member of a pool.
const PoolTooSmall Kind = "pool_too_small"

// checkPool stands in for the report of a lost member, which ends by itself even if nothing has replaced the member.
func (s *inspection) checkPool() {
	if len(s.Allocs) == 1 && terms.PoolOf(s.Allocs[0].Id) != "" {
		s.add(Problem{
			Kind: PoolTooSmall, Command: startTier("allocsvr"),
			Why: "If it stops or fails, the Set serves no key until another one starts. Run at least two members of the pool.",
		}, "Set %s has only one AllocSvr", s.Name)
	}
}
