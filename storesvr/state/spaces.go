package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// These commands change settings of a space that the stores only pass on. Only the directory Set
// accepts them.
type (
	// SetMaxJump sets terms.Space.MaxJump, which the AllocSvrs enforce.
	SetMaxJump struct {
		Space string
		Limit terms.Seq
	}
	// SetWorkers sets terms.Space.Workers, which Snowflake generators obey.
	SetWorkers struct {
		Space   string
		Workers terms.Workers
	}
)

func (c SetMaxJump) apply(s *State, index uint64, rep *Reply) Refusal {
	return configureSpace(s, index, rep, c.Space, func(sp *terms.Space) { sp.MaxJump = c.Limit })
}

func (c SetWorkers) apply(s *State, index uint64, rep *Reply) Refusal {
	return configureSpace(s, index, rep, c.Space, func(sp *terms.Space) { sp.Workers = c.Workers })
}

func configureSpace(s *State, index uint64, rep *Reply, name string, change func(*terms.Space)) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.ConfigureSpace(name, s.Spaces(), change) })
}
