package health

import "time"

func (s *inspection) checkDisks() {
	for _, n := range s.Stores {
		switch r := n.Report; {
		case r.GetDiskStalledMs() > 0:
			p := Problem{
				Kind: DiskStalled, Node: n.Id, Command: "seqctl nodes",
				Why: "It cannot commit or vote, so the Set tolerates fewer failures. Repair or replace its disk before you stop another store.",
			}
			if n == s.Leader() || SpareStores(s.Set) < 0 {
				p.Bad, p.Why = true, "The Set commits nothing, so it serves at most the keys in memory. Repair this disk, or bring the other stores back."
			}
			s.add(p, "Set %s: store %s cannot write: its disk has not answered for %v", s.Name, n.Id, time.Duration(r.DiskStalledMs/1000)*time.Second)
		case r.GetDiskSlow():
			s.add(Problem{
				Kind: DiskSlow, Node: n.Id, Command: "seqctl status",
				Why: "Commits that need this store take as long. Check the volume's latency and IOPS limit, and what else uses it.",
			}, "Set %s: the disk of store %s is slow: a write takes %v", s.Name, n.Id, time.Duration(r.LogWriteUs/1000)*time.Millisecond)
		}
	}
}
