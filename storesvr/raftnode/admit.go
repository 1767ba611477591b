package raftnode

import (
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// admitEntry refuses a command that some replica could not decode or apply. Every proposal passes it.
// No replica may skip a committed entry, so such a command would stop them all, also after a restart.
func (g *Group) admitEntry(data []byte) error {
	cmd, err := codec.DecodeCommand(data)
	if err != nil {
		return unstorable(err)
	}
	if err := g.checkEnabled(cmd, uint32(data[0])); err != nil {
		return err
	}
	// The batches of a round have each passed this limit.
	if _, isRound := cmd.(state.Round); !isRound && len(data) > EntryMax {
		return unstorable(fmt.Errorf("it has %d bytes, and at most %d are allowed", len(data), EntryMax))
	}
	if !needsTrial(cmd) {
		return nil
	}
	trial := state.New(state.NewMapKeys())
	if err := g.Read(func(st *state.State) { trial.Meta, trial.Applied = st.Clone(), st.Applied }); err != nil {
		return err
	}
	return tryCommand(trial, cmd)
}

// needsTrial is false for the commands that work on records and sections. They are too frequent for a
// copy of the metadata each, and the nodes compose them from checked values.
func needsTrial(cmd state.Command) bool {
	switch cmd.(type) {
	case state.Batch, state.Round, state.Assign, state.Expire, state.Leave, state.Settle, state.SettleMany,
		state.Compare, state.Freeze, state.Import, state.ImportRequests, state.Preload, state.Sweep:
		return false
	}
	return true
}

// tryCommand applies a command to a copy of the state. It fails if that panics, or leaves metadata that
// a store could not load at its next start.
func tryCommand(trial *state.State, cmd state.Command) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = unstorable(fmt.Errorf("applying it fails: %v", p))
		}
	}()
	before := trial.Clone()
	trial.Apply(trial.Applied+1, cmd)
	// If the metadata was faulty before, the command is not to blame, and may be the repair.
	if err := checkLoads(&trial.Meta); err != nil && checkLoads(&before) == nil {
		return unstorable(err)
	}
	return nil
}

func checkLoads(m *state.Meta) error {
	_, err := codec.DecodeMeta(codec.EncodeMeta(nil, m))
	return err
}

func unstorable(cause error) error {
	problem := cause.Error()
	if e, ok := errors.AsType[*pack.Error](cause); ok {
		problem = e.Problem // without the offset, which means nothing to the caller
	}
	return status.Invalidf("the request cannot be stored, and nothing was changed: %s", problem)
}
