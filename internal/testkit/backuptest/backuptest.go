// Package backuptest writes real backups of a Set that exists only in memory.
package backuptest

import (
	"bytes"
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Set is the data of one Set. A test changes its fields to play a history.
type Set struct {
	state.Meta
	Applied uint64
	// UIDs holds the counters of the first space.
	UIDs map[uint64]terms.Seq
	// Rooms holds the counter of the name Room in each space of names.
	Rooms map[string]terms.Seq
}

// Room is the only name that has counters.
const Room = "room"

// New returns the first Set of a new cluster.
func New(cluster, id string) *Set {
	st := state.New(nil)
	g := state.Genesis{Cluster: cluster, ClusterID: id, Set: "s1", BootstrapID: id + "-s1", Sections: 4, Spaces: terms.DefaultSpaces()}
	st.Apply(1, g.OwningAll())
	st.Apply(2, state.SetVersion{Version: state.MaxVersion})
	return &Set{Meta: st.Meta, Applied: 2, UIDs: map[uint64]terms.Seq{}, Rooms: map[string]terms.Seq{}}
}

// Backup returns the file that a running store would write at the given time.
func (s *Set) Backup(made time.Time) []byte {
	var b bytes.Buffer
	if _, err := backup.Write(context.Background(), &b, s.Genesis.Set, store{s, made}); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// Source returns a store that dates its backups with the given time.
func (s *Set) Source(made time.Time) backup.Replica { return store{s, made} }

// store implements backup.Replica and snapshots.Source.
type store struct {
	set  *Set
	made time.Time
}

func (s store) Status() raftnode.Status { return raftnode.Status{Applied: s.set.Applied} }

func (store) AwaitCurrent(context.Context) error { return nil }

func (s store) Coverage(bool) (state.Coverage, bool) {
	return s.set.Coverage(s.set.Recovery.Growth, s.made), true
}

func (s store) Backup(context.Context) (time.Time, io.ReadCloser, error) {
	var b bytes.Buffer
	_, err := snapshots.Write(&b, s)
	return s.made, io.NopCloser(&b), err
}

func (s store) Head() (uint64, *state.Meta) { return s.set.Applied, &s.set.Meta }

func (s store) Each(emit func(terms.Key, state.Record, []state.Gap) error) error {
	for _, uid := range slices.Sorted(maps.Keys(s.set.UIDs)) {
		key, err := s.set.Spaces()[0].UID(uid)
		if n := s.set.UIDs[uid]; err == nil {
			err = emit(key, state.Record{Floor: n, Bound: n, Margins: s.set.Margins}, nil)
		}
		if err != nil {
			return err
		}
	}
	for _, space := range s.set.Spaces() {
		if n, ok := s.set.Rooms[space.Name]; ok {
			key, err := space.NameKey(Room)
			if err == nil {
				err = emit(key, state.Record{Floor: n, Bound: n, Margins: s.set.Margins}, nil)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
