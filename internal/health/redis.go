package health

import (
	"slices"
	"strings"
)

// checkRedisPorts reports a running node whose Redis port no other node of its Set can reach.
func (s *inspection) checkRedisPorts() {
	for _, n := range s.Allocs {
		if n.State == Silent || n.Unreachable != "" || s.Expired(n) {
			continue // reported already
		}
		failing, reaching := 0, 0
		for _, other := range s.Allocs {
			switch {
			case other == n || other.State == Silent:
			case slices.Contains(strings.Split(other.Report.GetRedisUnreachable(), ","), n.Id):
				failing++
			default:
				reaching++
			}
		}
		if failing > 0 && reaching == 0 {
			s.add(Problem{
				Kind: RedisUnreachable, Node: n.Id, Command: "seqctl nodes",
				Why: "Sentinels do not name it as the master. Check its redis_advertise and the firewall.",
			}, "The Redis port of %s, at %s, is unreachable from the other nodes", n.Id, n.RedisAddr)
		}
	}
}
