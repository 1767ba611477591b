package health

func (s *inspection) checkOverload() {
	for _, n := range s.Allocs {
		if source := n.Report.GetOverloadedBy(); source != "" && n.State != Silent {
			s.add(Problem{
				Kind: overloaded, Node: n.Id, Command: "seqctl top",
				Why: "Calls queue, and those that would be too late are refused as busy. " +
					"Reduce that load, limit the user's rate, or add CPUs or a Set.",
			}, "%s is overloaded, mostly by %s", n.Id, source)
		}
	}
}
