package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// Backup returns a snapshot of everything applied before the call, and the time at which that state
// was current. The snapshot is read from a file, so a slow reader does not block the state machine.
func (g *Group) Backup(ctx context.Context) (made time.Time, r io.ReadCloser, err error) {
	g.backups.Add(1)
	defer g.backups.Add(-1)
	made = time.Now()
	if st := g.Status(); !st.Leads {
		made = st.LastContact
	}
	err = g.await(ctx, func() error { return g.raft.Snapshot().Error() })
	if err != nil && g.Status().Leads {
		// After a membership change, Raft cannot take a snapshot until another command is applied.
		if err = g.proposeNoop(ctx); err == nil {
			err = g.await(ctx, func() error { return g.raft.Snapshot().Error() })
		}
	}
	if err != nil {
		return made, nil, fmt.Errorf("take a snapshot: %w", err)
	}
	list, err := g.st.Snapshots.List()
	if err == nil && len(list) == 0 {
		err = errors.New("it is gone")
	}
	if err == nil {
		_, r, err = g.st.Snapshots.Open(list[0].ID)
	}
	if err != nil {
		return made, nil, fmt.Errorf("open the snapshot: %w", err)
	}
	return made, r, nil
}

func (g *Group) proposeNoop(ctx context.Context) error {
	var self state.StoreNode
	if err := g.Read(func(st *state.State) { self = st.Meta.Stores[g.cfg.ID] }); err != nil {
		return err
	}
	_, err := g.Propose(ctx, state.PutStore{Node: self})
	return err
}

// Salvage writes a snapshot of a stopped node's data, including log entries that may not have been
// committed. It returns the time of the last entry. It leaves the data directory unchanged. The
// scratch directory must be empty and have space for a copy of the state.
func Salvage(dir, scratch string, w io.Writer) (made time.Time, err error) {
	return withReplayed(dir, scratch, func(st *state.State, keys *disk.Store) error {
		view, err := keys.Snapshot(st.Applied, &st.Meta)
		if err != nil {
			return err
		}
		defer view.Close()
		_, err = snapshots.Write(w, view)
		return err
	})
}

// VerifyReplayed applies a stopped node's whole log to a temporary copy of its state, and verifies
// the result.
func VerifyReplayed(dir string) (rep disk.Report, err error) {
	scratch, err := os.MkdirTemp("", "seqsvr-verify-")
	if err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if _, err := withReplayed(dir, scratch, func(st *state.State, keys *disk.Store) error {
		return keys.Flush(context.Background(), st.Applied, &st.Meta)
	}); err != nil {
		return rep, err
	}
	return disk.VerifyState(scratch)
}

func withReplayed(dir, scratch string, use func(*state.State, *disk.Store) error) (made time.Time, err error) {
	lock, err := format.LockDir(dir)
	if err != nil {
		return made, err
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	err = disk.WithCurrentFormat(dir, scratch, func(dir string) (err error) {
		made, err = salvage(dir, scratch, use)
		return err
	})
	return made, err
}

func salvage(dir, scratch string, use func(*state.State, *disk.Store) error) (made time.Time, err error) {
	if err := copyFile(filepath.Join(scratch, format.StateFile), filepath.Join(dir, format.StateFile)); err != nil {
		return made, err
	}
	keys, err := disk.Open(scratch, disk.Options{})
	if err != nil {
		return made, err
	}
	defer keys.Close()
	st, err := loadNewest(dir, keys)
	if err != nil {
		return made, err
	}
	made, err = replayLog(dir, st, keys)
	if err != nil {
		return made, err
	}
	return made, use(st, keys)
}

// loadNewest loads the state file, or the newest snapshot if the node died before it could install
// that snapshot.
func loadNewest(dir string, keys *disk.Store) (*state.State, error) {
	st := state.New(keys)
	applied, meta, err := keys.Load()
	if err != nil {
		return nil, err
	}
	snaps, err := snapshots.Open(dir, durable.SnapshotsRetained, hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	list, err := snaps.List()
	if err != nil {
		return nil, err
	}
	if len(list) > 0 && list[0].Index > applied {
		_, r, err := snaps.Open(list[0].ID)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		sum, err := keys.Restore(r, nil)
		if err != nil {
			return nil, err
		}
		applied, meta = sum.Applied, sum.Meta
	}
	if meta != nil {
		st.Meta = *meta
	}
	st.Applied = applied
	return st, nil
}

func replayLog(dir string, st *state.State, keys *disk.Store) (last time.Time, err error) {
	next := st.Applied + 1
	err = raftlog.EachEntry(dir, func(l *raft.Log) error {
		if l.AppendedAt.After(last) {
			last = l.AppendedAt
		}
		if l.Index <= st.Applied || l.Type != raft.LogCommand {
			next = max(next, l.Index+1)
			return nil
		}
		if l.Index > next {
			return &format.CorruptError{Path: filepath.Join(dir, format.RaftFile), What: fmt.Sprintf("entries %d to %d are missing", next, l.Index-1)}
		}
		next = l.Index + 1
		c, err := codec.DecodeEntry(l.Data)
		if err != nil {
			return fmt.Errorf("log entry %d: %w", l.Index, err)
		}
		st.Apply(l.Index, c)
		keys.Commit(l.Index, &st.Meta)
		return nil
	})
	if err == nil && st.Meta.Genesis.Sections == 0 {
		err = &format.MissingError{Path: dir, Reason: "no Set was ever bootstrapped there", Remedy: "name the directory of a store that has run"}
	}
	return last, err
}

func copyFile(to, from string) error {
	src, err := os.Open(from)
	if err != nil {
		return fmt.Errorf("%w: name the directory of a store", err)
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Close())
}
