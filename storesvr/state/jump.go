package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// MaxJumpVersion is the cluster version from which a space can limit jumps.
const MaxJumpVersion = 6

// SetMaxJump sets terms.Space.MaxJump, which the AllocSvrs enforce. Only the directory Set accepts the
// command.
type SetMaxJump struct {
	Space string
	Limit terms.Seq
}

func (c SetMaxJump) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.SetMaxJump(c.Space, c.Limit, s.Spaces()) })
}
