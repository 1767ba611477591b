package admin

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/buildinfo"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

type overview struct{ *node }

// Status can be called on any store. It returns the leader's view if the leader is reachable, and
// this store's own view otherwise.
func (o overview) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if !q.GetLocal() && o.leader.Leading() == nil {
		// Allow twice the usual timeout, because the leader may spend one timeout on an
		// unresponsive store.
		pctx, cancel := context.WithTimeout(ctx, 2*o.peerTimeout())
		defer cancel()
		leader := o.leader.Address()
		if leader == o.cfg.Self.RPCAddr {
			leader = ""
		}
		rep, err := o.cfg.status(pctx, leader, true)
		if err == nil && rep.GetRefusal().GetCode() == seqpb.RefusalCode_REFUSAL_NONE {
			return rep, nil
		}
		return o.leaderlessStatus(ctx)
	}
	rep, err := o.localStatus()
	if err == nil && !q.GetNoProbes() && o.leader.Leading() != nil {
		o.probe(ctx, rep.Sets[0].Stores)
	}
	return rep, err
}

// leaderlessStatus returns this store's own view, and marks the stores that it cannot reach.
func (o overview) leaderlessStatus(ctx context.Context) (*seqpb.StatusReply, error) {
	rep, err := o.localStatus()
	if err != nil || o.cfg.Dial == nil {
		return rep, err
	}
	stores := rep.Sets[0].Stores
	if o.leader.Leading() != nil { // this store became the leader while the request was running
		o.probe(ctx, stores)
		return rep, nil
	}
	for i, err := range o.probe(ctx, stores) {
		joining := errors.Is(err, errJoining)
		stores[i].Unreachable = err != nil && !joining
		if joining {
			stores[i].Role = "joining"
		} else if stores[i].Role == "leader" {
			stores[i].Role = "follower"
		}
	}
	return rep, nil
}

func (o overview) localStatus() (*seqpb.StatusReply, error) {
	var m state.Meta
	var applied uint64
	if err := o.group.Read(func(st *state.State) { m, applied = st.Meta.Clone(), st.Applied }); err != nil {
		return nil, err
	}
	rep := &seqpb.StatusReply{Cluster: o.cfg.Cluster, ClusterId: m.Genesis.ClusterID, MapVersion: m.Published.Map.Version}
	set := &seqpb.SetStatus{Name: o.cfg.Set, RouteVersion: m.RouteVersion, Sections: uint32(len(m.Sections))}
	set.Closed, set.Differ = m.Closed, o.group.Differ()
	set.ClusterVersion, set.Founding = m.ClusterVersion(), m.Genesis.BootstrapID
	set.PeakRate, set.Directory = o.group.Growth().PeakAt(time.Now()), m.Directory != nil
	set.ClockMs = uint64(time.Now().UnixMilli())
	set.Ranges = sets.Texts(sets.Live(m.Ranges, m.Spaces()), m.Spaces())
	set.DroppedSpaces = terms.DroppedNames(m.Spaces())
	if stored := m.Users.RedisDatabases; stored != nil {
		set.RedisDatabases, set.RedisDatabasesStored = *stored, true
	}
	set.Stores = o.storeStatuses(&m, applied)
	for _, sp := range m.Spaces() {
		if sp.Exact && !m.Switching(sp) && !sp.Dropped {
			set.ExactSpaces = append(set.ExactSpaces, sp.Name)
		}
	}
	if kept := m.Requests.Retention(time.Now()); kept < requestlog.RetentionMax {
		set.ShortRequestWindowMs = uint64(kept.Milliseconds())
	}
	set.Allocs = o.leader.Allocs(&m)
	for _, n := range m.Lost {
		set.Lost = append(set.Lost, &seqpb.AllocStatus{Id: n.Node, Addr: n.Addr, State: "lost"})
	}
	for i := range m.Sections {
		if m.Sections[i].Owner == 0 {
			set.Unowned++
		}
	}
	set.Moving = uint32(o.leader.Moving())
	epochs, oldest := o.leader.Unsettled()
	set.UnsettledEpochs, set.UnsettledMs = uint32(epochs), uint64(oldest.Milliseconds())
	o.addBackups(set)
	set.StoredKeys, set.KeysCounted = o.cfg.StoredKeys()
	var age time.Duration
	set.SpaceKeys, age = o.cfg.SpaceKeys()
	set.KeysAgeMs = uint64((age + time.Millisecond - 1).Milliseconds()) // Only a current count has the age 0.
	rep.Sets = []*seqpb.SetStatus{set}
	return rep, nil
}

func (o overview) addBackups(set *seqpb.SetStatus) {
	k := o.cfg.Backups
	if k.Every() == 0 {
		return
	}
	made, failure := k.Newest()
	set.BackupEveryMs, set.BackupFailure = uint64(k.Every()/time.Millisecond), failure
	if !made.IsZero() {
		set.BackupMs = uint64(made.UnixMilli())
	}
}

func (o overview) report(m *state.Meta) *seqpb.NodeReport {
	r := &seqpb.NodeReport{NextUsersVersion: o.cfg.Guard.NextVersion()}
	disk := o.group.Speeds().Disk
	r.LogWriteUs, r.DiskSlow = uint64(disk.Typical.Microseconds()), disk.Slow
	if disk.Stalled {
		r.DiskStalledMs = uint64(disk.Pending.Milliseconds())
	}
	r.DiskFreeBytes, r.DiskReserveBytes = o.moves.Disk()
	r.CertExpiryMs, r.CaExpiryMs = o.cfg.Certs.ExpiryMillis()
	r.WaitsForBucket = o.leader.Waits()
	r.CertRefused = o.cfg.Certs.Refused()
	if ago, ok := o.leader.SinceRedirect(); ok {
		r.RedirectedMsAgo = uint64(max(ago.Milliseconds(), 1))
	}
	r.BackupCovers, r.BackupOutdated = o.BackupCoverage()
	if k := o.cfg.Backups; k.Every() > 0 {
		made, failure := k.Newest()
		if failure == "" {
			failure = o.cfg.UploadFailure()
		}
		r.BackupEveryMs, r.BackupFailure = uint64(k.Every().Milliseconds()), failure
		if !made.IsZero() {
			r.BackupAgeMs = uint64(max(0, time.Since(made).Milliseconds()))
		}
	}
	var made time.Time
	if r.UploadUrl, made = o.cfg.NewestUpload(); !made.IsZero() {
		r.UploadAgeMs = uint64(max(1, time.Since(made).Milliseconds()))
	}
	if m.Genesis.Sections != 0 {
		r.SpaceUnmet = terms.UnmetSpaces(o.cfg.Spaces, m.Spaces())
	}
	if o.cfg.Missing != nil {
		r.DataMissing = o.cfg.Missing()
	}
	return r
}

func (o overview) storeStatuses(m *state.Meta, applied uint64) []*seqpb.StoreStatus {
	leader := o.group.Status().Leader
	leads := o.leader.Leading() != nil
	roundTrips := o.group.Speeds().RoundTrips
	var out []*seqpb.StoreStatus
	for _, member := range o.group.Members() {
		s := &seqpb.StoreStatus{
			Id: member.ID, Addr: m.Stores[member.ID].RPCAddr, RaftAddr: member.RaftAddr,
			Role: "follower", Voter: member.Voter, Generation: o.group.GenerationOf(member.ID),
		}
		self := member.ID == o.cfg.Self.ID
		switch {
		case member.ID == leader:
			s.Role = "leader"
		case self && o.group.Joining(), !self && !s.Voter:
			s.Role = "joining"
		}
		if self {
			s.Applied, s.Version, s.Report = applied, buildinfo.Get().String(), o.report(m)
		} else if leads {
			s.LastContactMs = uint64(member.Silent / time.Millisecond)
			s.RoundTripUs = uint64(roundTrips[member.ID].Microseconds())
		}
		out = append(out, s)
	}
	return out
}

// probe asks every other store for its status and fills in the list. It returns one error per
// store.
func (o overview) probe(ctx context.Context, stores []*seqpb.StoreStatus) (failed []error) {
	ctx, cancel := context.WithTimeout(ctx, o.peerTimeout())
	defer cancel()
	failed = make([]error, len(stores))
	var probes sync.WaitGroup
	for i, s := range stores {
		if s.Id == o.cfg.Self.ID {
			continue
		}
		probes.Go(func() {
			own, err := o.cfg.ownStatus(ctx, s.Addr, s.Id)
			s.Applied, s.Version, s.Report, failed[i] = own.GetApplied(), own.GetVersion(), own.GetReport(), err
		})
	}
	probes.Wait()
	return failed
}

var errJoining = errors.New("it has not caught up with the leader yet")

// appliedBy returns the last Raft index that another store has applied. It fails if that store is
// still catching up.
func (c *Config) appliedBy(ctx context.Context, addr, id string) (uint64, error) {
	s, err := c.ownStatus(ctx, addr, id)
	return s.GetApplied(), err
}

// ownStatus asks another store about itself. It returns errJoining if that store has not caught up.
func (c *Config) ownStatus(ctx context.Context, addr, id string) (*seqpb.StoreStatus, error) {
	rep, err := c.ask(ctx, addr, &seqpb.StatusRequest{Local: true, NoProbes: true})
	if status.CodeOf(err) == seqpb.Code_CODE_NOT_READY {
		return nil, fmt.Errorf("store %s at %s has not received the user list: %w", id, addr, errJoining)
	}
	if err != nil {
		return nil, err
	}
	for _, set := range rep.Sets {
		for _, s := range set.Stores {
			switch {
			case s.Id != id:
			case s.Role == "joining":
				return s, errJoining
			default:
				return s, nil
			}
		}
	}
	return nil, fmt.Errorf("store %s at %s does not list itself as a member: %w", id, addr, errJoining)
}
