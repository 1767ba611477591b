package allsets

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// explainSilence gives each Set that did not answer one problem. directoryErr is the directory's failure, or nil.
func (v *View) explainSilence(rep *seqpb.StatusReply, directoryErr error) {
	// Only a Set's own status says that it has the directory. If no status says so, the only silent Set has it.
	directoryIsSilent := directoryErr != nil && len(v.silent) == 1 &&
		!slices.ContainsFunc(rep.Sets, func(s *seqpb.SetStatus) bool { return s.Directory || len(s.Stores) > 0 && !hasLeader(s) })
	for _, silence := range v.silent {
		p := silenceProblem(silence)
		if directoryIsSilent {
			p.Why += " It has the directory, so migrations are paused."
		}
		v.replaceProblems(p)
	}
	directory := health.Problem{
		Kind: health.SetUnreachable, Bad: true, What: "The directory Set does not answer, so migrations are paused",
		Why: "The first Set has no quorum, or is slow. The status from one of its own nodes tells which.", Command: longerStatus,
	}
	switch {
	case v.unlisted != nil && rep.MapVersion > 1:
		directory.What += " and other Sets are not shown"
		v.addProblems(directory)
	case directoryErr != nil && len(rep.Sets) > 1 && !directoryIsSilent:
		v.addProblems(directory)
	}
}

const longerStatus = "seqctl status --timeout 50s"

func silenceProblem(s *Silence) health.Problem {
	p := health.Problem{Kind: health.SetUnreachable, Bad: true, Set: s.Set, What: "Set " + s.Set + " " + s.What()}
	if s.Slow {
		p.Why = "Its stores accept connections, so they are slow or frozen, and its keys may not be served. " +
			"Check the load of their machines, and of the network."
		p.Command = longerStatus
		return p
	}
	p.Why = "Without a quorum its keys are not served. Check that a majority of its stores is running and " +
		"reachable, or follow " + status.RecoveryRunbook + "."
	p.Command = "systemctl start seqsvr # or seqsvr run --config seqsvr.yaml; with separate tiers: storesvr"
	return p
}

// replaceProblems makes p the only problem of its Set.
func (v *View) replaceProblems(p health.Problem) {
	for i, earlier := range slices.Backward(v.Advice) {
		if earlier.Set == p.Set {
			v.Advice, v.Problems = slices.Delete(v.Advice, i, i+1), slices.Delete(v.Problems, i, i+1)
		}
	}
	// The silent Sets keep their order, after the lost quorums and before all other problems.
	v.insertAfter(p, health.NoQuorum, health.NoLeader, health.SetUnreachable)
}
