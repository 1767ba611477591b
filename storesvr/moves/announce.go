package moves

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// After a disaster, a Set is recovered on new machines, and its old ones may boot at any time. Both sides have the same
// name, and only their bootstrap IDs differ. A store that learns of a later recovery of its Set stops for good. It can
// learn that from the Set map (mapfollow.go), or from an announcement, in which a leader names its Set's bootstrap ID
// and addresses, and gets the latest ID that the other store knows. A leader announces itself:
//
//   - to all other Sets before it serves, if all of its stores have just started;
//   - to its former stores, if its Set was recovered. This needs no other Set;
//   - to all other Sets, if it is the first Set, because they cannot poll it at addresses that they do not know.
//
// Old machines that reach nobody, and that nobody reaches, cannot learn anything, and serve.

// announcePause is the pause between a leader's announcements. Together with setCallTimeout, it is shorter than
// the default lease, for which a Set of several stores waits after it has started.
const announcePause = 500 * time.Millisecond

// Announce handles the announcement of a leader. Any store may answer.
func (svc *Service) Announce(_ context.Context, q *seqpb.AnnounceRequest) (*seqpb.AnnounceReply, error) {
	own := svc.group.Identity()
	switch {
	case q.ClusterId != own.ClusterID:
		return &seqpb.AnnounceReply{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "this store does not belong to that cluster")}, nil
	case len(q.Stores) > sets.StoresMax:
		return &seqpb.AnnounceReply{Refusal: status.Invalid("%d addresses, at most %d are allowed", len(q.Stores), sets.StoresMax)}, nil
	case q.Set == svc.cfg.Set:
		_ = svc.group.StopIfSuperseded(q.ClusterId, q.Set, q.BootstrapId)
		return &seqpb.AnnounceReply{BootstrapId: own.BootstrapID}, nil
	}
	rep := &seqpb.AnnounceReply{}
	err := svc.group.Read(func(st *state.State) {
		rep.BootstrapId, rep.MapVersion = svc.latestBootstrapID(&st.Meta, q.Set), st.Published.Map.Version
		if q.Set == st.Published.Home && !status.Supersedes(rep.BootstrapId, q.BootstrapId) {
			svc.firstSet.Store(q)
		}
	})
	return rep, err
}

// latestBootstrapID returns the ID of another Set's latest recovery that this store knows of, or "".
func (svc *Service) latestBootstrapID(m *state.Meta, set string) string {
	info, _ := m.Published.Info(set)
	if heard := svc.firstSet.Load(); heard.GetSet() == set && status.Recovered(heard.GetBootstrapId()) {
		return max(info.Recovery, heard.BootstrapId)
	}
	return info.Recovery
}

// announce tells the stores at the given addresses about this Set. It returns the version of the newest Set map that
// they have, or an error if this store has stopped because one of them knows of a later recovery.
func (d *driver) announce(addrs []string) (mapVersion uint64, err error) {
	svc := d.svc
	q := &seqpb.AnnounceRequest{Set: svc.cfg.Set}
	if err := svc.group.Read(func(st *state.State) {
		q.ClusterId, q.BootstrapId, q.Stores = st.Genesis.ClusterID, st.Genesis.BootstrapID, st.StoreAddresses()
	}); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(d.ctx, setCallTimeout)
	defer cancel()
	for _, version := range notify.Parallel(addrs, func(addr string) uint64 {
		to, err := svc.others.To(addr)
		if err != nil {
			return 0
		}
		rep, err := to.Announce(ctx, q)
		if err != nil {
			return 0
		}
		_ = svc.group.StopIfSuperseded(q.ClusterId, q.Set, rep.BootstrapId) // It must not wait for a silent store.
		return rep.MapVersion
	}) {
		mapVersion = max(mapVersion, version)
	}
	return mapVersion, svc.group.Err()
}

// otherStores returns the addresses of the stores of all other Sets.
func (svc *Service) otherStores() (addrs []string) {
	var names []string
	_ = svc.group.Read(func(st *state.State) { names = st.Published.Map.Sets })
	for _, set := range names {
		if set != svc.cfg.Set {
			addrs = append(addrs, svc.Addresses(set)...)
		}
	}
	return addrs
}

// AskOtherSets finds out what has happened while all stores of this Set were down: the Set may have been recovered
// elsewhere, or have lost keys to a recovered first Set. It returns an error if the Set must not serve yet. Sets that
// do not answer are passed over, because no Set may depend on another to serve.
func (svc *Service) AskOtherSets(ctx context.Context, log *zap.Logger) error {
	d := &driver{svc: svc, ctx: ctx, log: log}
	newest, err := d.announce(svc.otherStores())
	if err != nil {
		return err
	}
	behind := false
	if err := svc.group.Read(func(st *state.State) { behind = st.Directory == nil && st.Published.Map.Version < newest }); err != nil || !behind {
		return err
	}
	if _, err := d.pollDirectory(0); errors.Is(err, errUnsettled) {
		return err
	}
	return svc.group.Err()
}

// keepAnnouncing runs for as long as this store leads, because an old machine can boot at any time.
func (d *driver) keepAnnouncing() {
	svc := d.svc
	var former []string
	_ = svc.group.Read(func(st *state.State) { former = st.Recovery.Replaced.Stores })
	isFirstSet := svc.HasDirectory()
	for again := isFirstSet || len(former) > 0; again; again = notify.Pause(d.ctx, announcePause) {
		members := svc.Addresses(svc.cfg.Set)
		addrs := slices.DeleteFunc(slices.Clone(former), func(addr string) bool { return slices.Contains(members, addr) })
		if isFirstSet {
			addrs = append(addrs, svc.otherStores()...)
		}
		_, _ = d.announce(addrs)
	}
}
