package health

import "time"

const lossesUnsettled Kind = "losses_unsettled"

const (
	// The leader records the gaps of one loss within settledWithin, even for millions of keys under load.
	settledWithin = 30 * time.Minute
	// More than piledEpochs unsettled epochs for each section are reported after piledFor already.
	piledEpochs, piledFor = 3, time.Minute
)

func (s *inspection) checkLosses() {
	oldest := time.Duration(s.UnsettledMs) * time.Millisecond
	piled := s.UnsettledEpochs > piledEpochs*s.Sections && oldest >= piledFor
	// Losses wait for sections without an owner, which have a problem of their own.
	if s.Unowned > 0 || oldest < settledWithin && !piled {
		return
	}
	s.add(Problem{
		Kind: lossesUnsettled, Command: "seqctl audit",
		Why: "Numbers and gaps stay right, but each further loss makes the stores slower. Look for nodes that are lost repeatedly, and for errors in the leader's log.",
	}, "Set %s has not finished recording the gaps of a machine loss after %v (%d section epochs wait)", s.Name, oldest.Truncate(time.Minute), s.UnsettledEpochs)
}
