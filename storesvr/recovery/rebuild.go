package recovery

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file turns a backup into the data directory of a single-node Set. The Set keeps its
// cluster ID, key ranges, users and gaps. A safety margin is added to all counters. The Set gets a
// new identity (bootstrap ID), so that stores from before the recovery cannot vote.

// Rebuild describes the Set to build.
type Rebuild struct {
	// Backup is the path of a verified backup, and Meta its metadata.
	Backup string
	Meta   *state.Meta
	Self   state.StoreNode
	// Predecessors may be empty if Meta is all that is known.
	Predecessors Predecessors
	// Reopens lists the restores made since the backup was taken, oldest first. It ends with the
	// one that is now in progress.
	Reopens []Reopen
	// Event is the recovery's entry in the audit log.
	Event state.Event
}

// Reopen records when a restore happened and the safety margin that it added to all counters.
type Reopen struct {
	TimeMS int64
	Margin terms.Seq
	// Exempt lists the spaces that get no margin. The backup must have their true last numbers, and no
	// reserved ranges.
	Exempt []terms.SpaceID
}

// Build creates the store in an empty directory.
func (p *Rebuild) Build(dir string) (err error) {
	g := p.Meta.Genesis
	d, err := disk.OpenDir(dir, disk.Identity{Cluster: g.Cluster, Set: g.Set, Node: p.Self.ID}, disk.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	st, err := p.load(d.State)
	if err != nil {
		return err
	}
	if err := p.advance(st); err != nil {
		return err
	}
	d.State.Commit(st.Applied, &st.Meta)
	if err := d.State.Flush(context.Background(), st.Applied, &st.Meta); err != nil {
		return err
	}
	if err := p.startRaft(d, st); err != nil {
		return err
	}
	return d.SaveIdentity(func(id *disk.Identity) {
		id.ClusterID, id.BootstrapID, id.Joined = g.ClusterID, st.Genesis.BootstrapID, true
	})
}

func (p *Rebuild) load(keys *disk.Store) (*state.State, error) {
	f, err := os.Open(p.Backup)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := bufio.NewReader(f)
	if _, err := r.ReadSlice('\n'); err != nil { // skip the backup's header line
		return nil, err
	}
	sum, err := keys.Restore(r, nil)
	if err != nil {
		return nil, err
	}
	st := state.New(keys)
	st.Meta, st.Applied = p.Meta.Clone(), sum.Applied
	return st, nil
}

// movesSkipped exceeds any plausible number of migrations since a backup. The other Sets remember their
// IDs, and would refuse a new migration that had one of them. They also learn that those are over.
const movesSkipped = 10_000

func (p *Rebuild) advance(st *state.State) error {
	st.Closed = "" // otherwise the Close command below could be ignored
	// The reopenings below need the rules of this release, and no other replica has applied older ones.
	st.Version = max(st.Version, state.MinVersion)
	raiseVersionsToClock(&st.Meta, time.Now())
	if st.Directory != nil { // The backup may lack a logout.
		st.Users = st.Users.WithAllLoggedOut(time.Now())
	}
	for _, r := range p.Reopens {
		reopen := state.Reopen{Margin: r.Margin, Restores: &[]int64{r.TimeMS}}
		if len(r.Exempt) > 0 {
			reopen.Exempt = &r.Exempt
		}
		for _, c := range []state.Command{state.Close{Reason: "it is being recovered"}, reopen} {
			if rep := st.Apply(st.Applied+1, c); rep.Refusal != state.OK {
				return fmt.Errorf("apply a margin of %d: %v: %s", r.Margin, rep.Refusal, rep.Detail)
			}
		}
		if d := st.Directory; d != nil && len(d.Sets) > 1 {
			d.LastMove += movesSkipped
		}
	}
	p.Predecessors.supersede(&st.Meta, p.Self, time.Now())
	st.Lost = nil
	clear(st.Draining)
	// Only the directory Set keeps the audit log. The leader of any other Set reports the event there.
	st.Events.Total++
	st.Events.List = append(slices.Clone(st.Events.List), p.Event)
	return state.Check(&state.State{Meta: st.Meta})
}

// raiseVersionsToClock passes the versions that nodes and clients have cached, because they would ignore lower ones.
// The backup need not come near those, since each closing of the lost Set has skipped many. The clock passes
// such a skip in 72 minutes, so only a Set that had closed several times since a recent recovery can be ahead of it.
func raiseVersionsToClock(m *state.Meta, now time.Time) {
	micros, millis := uint64(now.UnixMicro()), uint64(now.UnixMilli())
	m.RouteVersion, m.NextSession = max(m.RouteVersion, micros), max(m.NextSession, terms.SessionID(micros))
	for i := range m.Sections {
		m.Sections[i].Epoch = max(m.Sections[i].Epoch, terms.Epoch(millis))
	}
	if m.Directory != nil {
		m.Directory.Map.Version = max(m.Directory.Map.Version, millis)
		m.Published = m.Directory.Published
		if m.Users.Version > 0 {
			m.Users.Version = max(m.Users.Version, millis)
		}
	}
}

// startRaft writes the initial Raft snapshot, with this store as the only member. Stores that join
// later receive this snapshot.
func (p *Rebuild) startRaft(d *disk.Dir, st *state.State) error {
	const term = 1
	if err := d.Log.SetUint64([]byte("CurrentTerm"), term); err != nil {
		return err
	}
	store, err := snapshots.Open(d.Path, 1, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	view, err := d.State.Snapshot(st.Applied, &st.Meta)
	if err != nil {
		return err
	}
	defer view.Close()
	members := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(p.Self.ID), Address: raft.ServerAddress(p.Self.RaftAddr)}}}
	_, encoder := raft.NewInmemTransport("") // never sends; the snapshot store uses it to encode addresses
	sink, err := store.Create(raft.SnapshotVersionMax, st.Applied, term, members, st.Applied, encoder)
	if err != nil {
		return err
	}
	if _, err := snapshots.Write(sink, view); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
