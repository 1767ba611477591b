package health

import (
	"fmt"
	"maps"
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

// checkRedisMappings compares the nodes of all Sets, because each Redis port serves all keys.
func checkRedisMappings(sets []Set) []Problem {
	nodes := map[string][]string{}
	var lastSet string
	for _, s := range sets {
		for _, n := range s.Allocs {
			if mapping := n.Report.GetRedisDatabases(); mapping != "" {
				nodes[mapping], lastSet = append(nodes[mapping], n.Id), s.Name
			}
		}
	}
	if len(nodes) < 2 {
		return nil
	}
	var groups []string
	for _, mapping := range slices.Sorted(maps.Keys(nodes)) {
		groups = append(groups, fmt.Sprintf("%s on %s", mapping, strings.Join(nodes[mapping], ", ")))
	}
	return []Problem{{
		Kind: redisMappingDiffers, Bad: true, Set: lastSet, Command: "seqctl nodes",
		What: "The nodes differ in redis_databases: it is " + strings.Join(groups, "; "),
		Why:  "A Redis key can reach another counter on each, and repeat its numbers. Give all nodes the same setting, and restart those that you change.",
	}}
}
