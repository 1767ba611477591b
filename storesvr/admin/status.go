package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/buildinfo"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// Status can be called on any store. It returns the leader's view if the leader is reachable, and
// this store's own view otherwise.
func (svc *Service) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if !q.GetLocal() && svc.leader.Leading() == nil {
		// Allow twice the usual timeout, because the leader may spend one timeout on an
		// unresponsive store.
		pctx, cancel := context.WithTimeout(ctx, 2*svc.peerTimeout())
		defer cancel()
		leader := svc.leader.Address()
		if leader == svc.cfg.Self.RPCAddr {
			leader = ""
		}
		rep, err := svc.cfg.ask(pctx, leader, &seqpb.StatusRequest{Local: true})
		if err == nil && rep.GetRefusal().GetCode() == seqpb.RefusalCode_REFUSAL_NONE {
			return rep, nil
		}
		return svc.leaderlessStatus(ctx)
	}
	rep, err := svc.localStatus()
	if err == nil && !q.GetNoProbes() && svc.leader.Leading() != nil {
		svc.probe(ctx, rep.Sets[0].Stores)
	}
	return rep, err
}

// leaderlessStatus returns this store's own view, and marks the stores that it cannot reach.
func (svc *Service) leaderlessStatus(ctx context.Context) (*seqpb.StatusReply, error) {
	rep, err := svc.localStatus()
	if err != nil {
		return rep, err
	}
	stores := rep.Sets[0].Stores
	if svc.leader.Leading() != nil { // this store became the leader while the request was running
		svc.probe(ctx, stores)
		return rep, nil
	}
	for i, err := range svc.probe(ctx, stores) {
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

func (svc *Service) localStatus() (*seqpb.StatusReply, error) {
	var m state.Meta
	var applied uint64
	if err := svc.group.Read(func(st *state.State) { m, applied = st.Meta.Clone(), st.Applied }); err != nil {
		return nil, err
	}
	rep := &seqpb.StatusReply{Cluster: svc.cfg.Cluster, ClusterId: m.Genesis.ClusterID, MapVersion: m.Published.Map.Version}
	set := &seqpb.SetStatus{Name: svc.cfg.Set, RouteVersion: m.RouteVersion, Sections: uint32(len(m.Sections))}
	set.Closed, set.Differ = m.Closed, svc.group.Differ()
	set.ClusterVersion, set.Founding = m.ClusterVersion(), m.Genesis.BootstrapID
	set.PeakRate, set.Directory = svc.group.Growth().PeakAt(time.Now()), m.Directory != nil
	set.ClockMs = uint64(time.Now().UnixMilli())
	set.Ranges = sets.Texts(sets.Live(m.Ranges, m.Spaces()), m.Spaces())
	set.DroppedSpaces = terms.DroppedNames(m.Spaces())
	if stored := m.Users.RedisDatabases; stored != nil {
		set.RedisDatabases, set.RedisDatabasesStored = *stored, true
	}
	set.Stores = svc.storeStatuses(&m, applied)
	for _, sp := range m.Spaces() {
		if sp.Exact && !m.Switching(sp) && !sp.Dropped {
			set.ExactSpaces = append(set.ExactSpaces, sp.Name)
		}
	}
	if kept := m.Requests.Retention(time.Now()); kept < requestlog.RetentionMax {
		set.ShortRequestWindowMs = uint64(kept.Milliseconds())
	}
	set.Allocs = svc.leader.Allocs(&m)
	for _, n := range m.Lost {
		set.Lost = append(set.Lost, &seqpb.AllocStatus{Id: n.Node, Addr: n.Addr, State: "lost"})
	}
	for i := range m.Sections {
		if m.Sections[i].Owner == 0 {
			set.Unowned++
		}
	}
	set.Moving = uint32(svc.leader.Moving())
	epochs, oldest := svc.leader.Unsettled()
	set.UnsettledEpochs, set.UnsettledMs = uint32(epochs), uint64(oldest.Milliseconds())
	svc.addBackups(set)
	set.StoredKeys, set.KeysCounted = svc.cfg.StoredKeys()
	var age time.Duration
	set.SpaceKeys, age = svc.cfg.SpaceKeys()
	set.KeysAgeMs = uint64((age + time.Millisecond - 1).Milliseconds()) // Only a current count has the age 0.
	rep.Sets = []*seqpb.SetStatus{set}
	return rep, nil
}

func (svc *Service) addBackups(set *seqpb.SetStatus) {
	k := svc.cfg.Backups
	if k.Every() == 0 {
		return
	}
	made, failure := k.Newest()
	set.BackupEveryMs, set.BackupFailure = uint64(k.Every()/time.Millisecond), failure
	if !made.IsZero() {
		set.BackupMs = uint64(made.UnixMilli())
	}
}

func (svc *Service) report(m *state.Meta) *seqpb.NodeReport {
	r := &seqpb.NodeReport{NextUsersVersion: svc.cfg.Guard.NextVersion(), HttpAddr: svc.cfg.Self.HTTPAddr}
	disk := svc.group.Speeds().Disk
	r.LogWriteUs, r.DiskSlow = uint64(disk.Typical.Microseconds()), disk.Slow
	if disk.Stalled {
		r.DiskStalledMs = uint64(disk.Pending.Milliseconds())
	}
	r.DiskFreeBytes, r.DiskReserveBytes = svc.moves.Disk()
	r.CertExpiryMs, r.CaExpiryMs = svc.cfg.Certs.ExpiryMillis()
	r.WaitsForBucket = svc.leader.Waits()
	r.CertRefused = svc.cfg.Certs.Refused()
	if ago, ok := svc.leader.SinceRedirect(); ok {
		r.RedirectedMsAgo = uint64(max(ago.Milliseconds(), 1))
	}
	r.BackupCovers, r.BackupOutdated = svc.BackupCoverage()
	if k := svc.cfg.Backups; k.Every() > 0 {
		made, failure := k.Newest()
		if failure == "" {
			failure = svc.cfg.Uploads.Failure()
		}
		r.BackupEveryMs, r.BackupFailure = uint64(k.Every().Milliseconds()), failure
		if !made.IsZero() {
			r.BackupAgeMs = uint64(max(0, time.Since(made).Milliseconds()))
		}
	}
	var made time.Time
	if r.UploadUrl, made = svc.cfg.Uploads.Newest(); !made.IsZero() {
		r.UploadAgeMs = uint64(max(1, time.Since(made).Milliseconds()))
	}
	if m.Genesis.Sections != 0 {
		r.SpaceUnmet = terms.UnmetSpaces(svc.cfg.Spaces, m.Spaces())
	}
	if svc.cfg.Missing != nil {
		r.DataMissing = svc.cfg.Missing()
	}
	return r
}

func (svc *Service) storeStatuses(m *state.Meta, applied uint64) []*seqpb.StoreStatus {
	leader := svc.group.Status().Leader
	leads := svc.leader.Leading() != nil
	roundTrips := svc.group.Speeds().RoundTrips
	var out []*seqpb.StoreStatus
	for _, member := range svc.group.Members() {
		s := &seqpb.StoreStatus{
			Id: member.ID, Addr: m.Stores[member.ID].RPCAddr, RaftAddr: member.RaftAddr,
			Role: "follower", Voter: member.Voter, Generation: svc.group.GenerationOf(member.ID),
		}
		self := member.ID == svc.cfg.Self.ID
		switch {
		case member.ID == leader:
			s.Role = "leader"
		case self && svc.group.Joining(), !self && !s.Voter:
			s.Role = "joining"
		}
		if self {
			s.Applied, s.Version, s.Report = applied, buildinfo.Get().String(), svc.report(m)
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
func (svc *Service) probe(ctx context.Context, stores []*seqpb.StoreStatus) (failed []error) {
	ctx, cancel := context.WithTimeout(ctx, svc.peerTimeout())
	defer cancel()
	return notify.Parallel(stores, func(s *seqpb.StoreStatus) error {
		if s.Id == svc.cfg.Self.ID {
			return nil
		}
		own, err := svc.cfg.ownStatus(ctx, s.Addr, s.Id)
		s.Applied, s.Version, s.Report = own.GetApplied(), own.GetVersion(), own.GetReport()
		return err
	})
}

var errJoining = errors.New("it has not caught up with the leader yet")

// ownStatus asks another store about itself. It returns errJoining if that store has not caught up.
func (c *Config) ownStatus(ctx context.Context, addr, id string) (*seqpb.StoreStatus, error) {
	rep, err := c.ask(ctx, addr, &seqpb.StatusRequest{Local: true, NoProbes: true})
	if status.CodeOf(err) == seqpb.Code_CODE_NOT_READY {
		return nil, fmt.Errorf("store %s at %s has not received the user list: %w", id, addr, errJoining)
	}
	if err != nil {
		return nil, err
	}
	switch s := findStore(rep, id); {
	case s == nil:
		return nil, fmt.Errorf("store %s at %s does not list itself as a member: %w", id, addr, errJoining)
	case s.Role == "joining":
		return s, errJoining
	default:
		return s, nil
	}
}
