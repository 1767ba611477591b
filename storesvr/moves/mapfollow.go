package moves

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// mapWait is the long-poll timeout of a request to the directory for a newer Set map.
	mapWait  = 10 * time.Second
	mapPause = 500 * time.Millisecond
)

// followMap keeps this Set's copies of the Set map and the user list up to date. While the
// directory is unreachable, the Set keeps working with the copies that it has.
func (d *driver) followMap() {
	down := false
	for d.ctx.Err() == nil {
		err := d.pollDirectory()
		if err == nil {
			d.publishStores()
			if down {
				d.log.Info("the directory answers again")
			}
			down = false
			continue
		}
		if d.ctx.Err() == nil && !down {
			d.log.Warn("the directory does not answer: the set map stays as it is", zap.Error(err))
		}
		down = true
		notify.Pause(d.ctx, mapPause)
	}
}

func (d *driver) pollDirectory() error {
	svc := d.svc
	var q seqpb.DirectoryRequest
	var home string
	if err := svc.group.Read(func(st *state.State) {
		m := &st.Meta
		q = seqpb.DirectoryRequest{MaxVersion: state.MaxVersion, Cluster: m.Genesis.Cluster, ClusterId: m.Genesis.ClusterID, WaitVersion: m.Published.Map.Version, WaitMs: uint32(mapWait.Milliseconds()), UsersVersion: m.Users.Version}
		home = m.Published.Home
	}); err != nil {
		return err
	}
	rep, err := askSet(d.ctx, svc.client, home, mapWait+setCallTimeout, func(ctx context.Context, c Conn) (*seqpb.DirectoryReply, error) {
		return c.Directory(ctx, &q)
	})
	if err != nil {
		return err
	}
	p, err := codec.DecodePublished(rep.Published)
	if err == nil && p.Map.Version > q.WaitVersion {
		_, err = svc.group.Propose(d.ctx, state.PutMap{Published: p})
	}
	if err != nil {
		return err
	}
	u, err := access.DecodeUsers(rep.Users)
	if err == nil && u.Version > q.UsersVersion {
		_, err = svc.group.Propose(d.ctx, state.PutUsers{Users: u})
	}
	return err
}

// publishStores reports this Set's store addresses to the directory if they have changed. It does
// nothing if this Set is not registered there yet, or is the cluster's only Set.
func (d *driver) publishStores() {
	svc := d.svc
	var home string
	var c state.UpdateSet
	differ := false
	_ = svc.group.Read(func(st *state.State) {
		m := &st.Meta
		home = m.Published.Home
		c = state.UpdateSet{Name: m.Genesis.Set, Stores: m.StoreAddresses()}
		info, ok := m.Published.Info(c.Name)
		differ = ok && len(m.Published.Sets) > 1 && len(c.Stores) > 0 && !sameAddresses(info.Stores, c.Stores)
	})
	if !differ {
		return
	}
	if _, err := svc.commandSet(d.ctx, home, c); err != nil && d.ctx.Err() == nil {
		d.log.Warn("could not report this set's store addresses to the directory", zap.Error(err))
	}
}

func sameAddresses(a, b []string) bool {
	a, b = slices.Clone(a), slices.Clone(b)
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(a, b)
}
