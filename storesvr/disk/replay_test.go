package disk

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/fixtures"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// After a full stop, each replica has the state that the old release computed up to some entry. This
// release applies the rest of the old log, and then raises the cluster version.
func TestReplicasThatStoppedAtDifferentEntriesOfAnOldLogAgree(t *testing.T) {
	testenv.Slow(t)
	for _, name := range fixtures.Names(t, "*-killed") {
		t.Run(name, func(t *testing.T) {
			stopped := storeDirs(t, name)[0]
			d, err := OpenDir(stopped, identityOf(t, stopped), Options{})
			noError(t, err)
			defer d.Close()
			last, err := d.Log.LastIndex()
			noError(t, err)

			// The old release has written the first two of these states.
			states := map[string][]byte{}
			if applied, meta, err := d.State.Load(); meta != nil {
				noError(t, err)
				view, err := d.State.Snapshot(applied, meta)
				noError(t, err)
				states["its state file"] = streamOf(t, view)
				view.Close()
			}
			if index, snapshot := newestSnapshot(t, stopped); index > 0 {
				states["its snapshot"] = snapshot
			}
			if len(states) == 0 {
				t.Fatal("the fixture has no state of the old release")
			}
			states["a third of the log"] = streamOf(t, replayLog(t, d.Log, last/3))
			states["the last entry but one"] = streamOf(t, replayLog(t, d.Log, last-1))

			want := streamOf(t, upgraded(t, state.New(state.NewMapKeys()), d.Log, last))
			for at, stream := range states {
				if !bytes.Equal(streamOf(t, upgraded(t, loadState(t, stream), d.Log, last)), want) {
					t.Errorf("a replica that stopped at %s differs from one that applies the whole log", at)
				}
			}
		})
	}
}

// upgraded applies the entries that a replica lacks, and the first command of this release's leader.
func upgraded(t *testing.T, st *state.State, log *raftlog.Log, last uint64) replayed {
	for i := st.Applied + 1; i <= last; i++ {
		var l raft.Log
		if noError(t, log.GetLog(i, &l)); l.Type == raft.LogCommand {
			c, err := codec.DecodeEntry(l.Data)
			noError(t, err)
			st.Apply(i, c)
		}
	}
	st.Apply(last+1, state.SetVersion{Version: state.MinVersion})
	noError(t, state.Check(st))
	return replayed{st}
}

func loadState(t *testing.T, stream []byte) *state.State {
	st := state.New(state.NewMapKeys())
	sum, err := readStream(bytes.NewReader(stream), st.Keys)
	noError(t, err)
	st.Meta, st.Applied = *sum.Meta, sum.Applied
	return st
}
