package health

func (s *inspection) checkWatches() {
	for _, n := range s.Allocs {
		if holders := n.Report.GetWatchLimits(); holders != "" && n.State != Silent {
			s.add(Problem{
				Kind: watchLimit, Node: n.Id, Command: "seqctl top",
				Why: "More of these watches are refused. Look for a client that does not close its watches, or raise max_watched_keys, or add nodes.",
			}, "Node %s is at a limit on watches: %s", n.Id, holders)
		}
	}
}
