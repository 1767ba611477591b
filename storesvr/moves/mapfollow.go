package moves

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// mapWait is the long-poll timeout of a request to the directory for a newer Set map. It is
	// short, so that this Set reaches a recovered directory before that one begins to serve.
	mapWait  = 2 * time.Second
	mapPause = 500 * time.Millisecond
)

// followMap keeps this Set's copies of the Set map and the user list up to date. While the
// directory is unreachable, the Set keeps working with the copies that it has.
func (d *driver) followMap() {
	down, recoveryReported := false, false
	for d.ctx.Err() == nil {
		wait := mapWait
		if down || !recoveryReported {
			wait = 0
		}
		version, err := d.pollDirectory(wait)
		if err == nil && !recoveryReported {
			err = d.reportRecovery()
			recoveryReported = err == nil
		}
		if err == nil {
			d.publishStores(version)
			if down {
				d.log.Info("the directory answers again")
			}
			down = false
			continue
		}
		if d.ctx.Err() == nil && !down {
			d.log.Warn("no usable answer from the directory: the set map stays as it is", zap.Error(err))
		}
		down = true
		notify.Pause(d.ctx, mapPause)
	}
}

// pollDirectory caches the directory's map and users if they are newer, and returns its cluster version.
func (d *driver) pollDirectory(wait time.Duration) (version uint32, err error) {
	svc := d.svc
	q := seqpb.DirectoryRequest{MaxVersion: state.MaxVersion, Cluster: svc.cfg.Cluster, Set: svc.cfg.Set, WaitMs: uint32(wait.Milliseconds())}
	if err := svc.group.Read(func(st *state.State) {
		m := &st.Meta
		q.ClusterId, q.WaitVersion, q.UsersVersion = m.Genesis.ClusterID, m.Published.Map.Version, m.Users.Version
		q.DirectorySet, q.DirectoryBootstrapId = m.Published.Home, svc.latestBootstrapID(m, m.Published.Home)
	}); err != nil {
		return 0, err
	}
	rep, p, err := d.askDirectory(&q)
	if err != nil {
		return 0, err
	}
	own, _ := p.Info(q.Set)
	if err := svc.group.StopIfSuperseded(rep.ClusterId, q.Set, own.Recovery); err != nil {
		return 0, err
	}
	if err := d.checkRanges(&q, p); err != nil {
		return 0, err
	}
	if p.Map.Version > q.WaitVersion {
		if _, err := svc.group.Propose(d.ctx, state.PutMap{Published: p}); err != nil {
			return 0, err
		}
	}
	u, err := access.DecodeUsers(rep.Users)
	if err == nil && u.Version > q.UsersVersion {
		_, err = svc.group.Propose(d.ctx, state.PutUsers{Users: u})
	}
	return rep.ClusterVersion, err
}

func (d *driver) askDirectory(q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, sets.Published, error) {
	timeout := time.Duration(q.WaitMs)*time.Millisecond + setCallTimeout
	// After a recovery on new machines, an old one may return with an empty disk, and so as another cluster. Its
	// refusal must not keep this Set from trying the other addresses.
	ask := func(to Conn, ctx context.Context, q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) { //nolint:revive // It has the shape of a method expression.
		rep, err := to.Directory(ctx, q)
		if r := rep.GetRefusal(); r.GetCode() == seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER {
			r.Code = seqpb.RefusalCode_REFUSAL_NOT_READY
		}
		return rep, err
	}
	rep, err := askSet(d.ctx, d.svc, d.svc.Home(), timeout, ask, q)
	if err != nil {
		return nil, sets.Published{}, err
	}
	p, err := codec.DecodePublished(rep.Published)
	return rep, p, err
}

// recoveryNewsFor is how long after a recovery each new leader reports it. The event log ignores
// repeats, but only while it still holds the first report.
const recoveryNewsFor = 7 * 24 * time.Hour

// reportRecovery sends the directory the events that a recovery left in this Set's state.
func (d *driver) reportRecovery() error {
	var events []state.Event
	if err := d.svc.group.Read(func(st *state.State) { events = slices.Clone(st.Events.List) }); err != nil {
		return err
	}
	events = slices.DeleteFunc(events, func(e state.Event) bool { return time.Since(time.UnixMilli(e.TimeMS)) > recoveryNewsFor })
	if len(events) == 0 {
		return nil
	}
	return d.svc.Note(d.ctx, state.Note{Events: events})
}

// publishStores reports this Set's store addresses and its recovery to the directory if they have changed. It does
// nothing if this Set is not registered there yet, or is the cluster's only Set. The argument is the directory's
// cluster version.
func (d *driver) publishStores(version uint32) {
	svc := d.svc
	var home string
	var c state.UpdateSet
	differ := false
	_ = svc.group.Read(func(st *state.State) {
		m := &st.Meta
		home = m.Published.Home
		c = state.UpdateSet{Name: m.Genesis.Set, Stores: m.StoreAddresses()}
		if status.Recovered(m.Genesis.BootstrapID) && version >= state.RecordedRecoveryVersion {
			c.Recovery = m.Genesis.BootstrapID
		}
		info, listed := m.Published.Info(c.Name)
		// The directory would refuse a Set that has restarted empty since the recorded recovery.
		news := c.Recovery > info.Recovery || c.Recovery == info.Recovery && !sameAddresses(info.Stores, c.Stores)
		differ = listed && len(m.Published.Sets) > 1 && len(c.Stores) > 0 && news
	})
	if !differ {
		return
	}
	if _, err := svc.commandSet(d.ctx, home, c); err != nil && d.ctx.Err() == nil {
		d.log.Warn("could not report this set's store addresses to the directory", zap.Error(err))
	}
}

func sameAddresses(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
