package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// reopenCommand builds the Reopen command, choosing the safety margin to add to every counter.
func (t thisSet) reopenCommand(q *seqpb.ReopenSetRequest, rep *seqpb.ReopenSetReply) (c state.Reopen, err error) {
	var m state.Meta
	if err := t.group.Read(func(st *state.State) { m = st.Clone() }); err != nil {
		return c, err
	}
	rep.Margin, rep.WitnessedGrowth = q.Margin, t.witnessedGrowth(&m)
	if q.Estimated {
		if rep.WitnessedGrowth >= growth.Unbounded/2 {
			return c, status.Invalidf("surviving AllocSvrs saw a counter jump by %d or more: advance that key again, then pass --margin", rep.WitnessedGrowth)
		}
		rep.Margin = max(rep.Margin, 2*rep.WitnessedGrowth)
	}
	c.Margin = terms.Seq(rep.Margin)
	if c.Restores = new(q.Details.GetRestoresMs()); len(*c.Restores) == 0 {
		c.Restores = &[]int64{time.Now().UnixMilli()}
	}
	if ancestors := maps.Clone(q.Details.GetAncestors()); len(ancestors) > 0 {
		maps.Copy(ancestors, m.Recovery.Ancestors)
		c.Ancestors = &ancestors
	}
	if spaces := q.Details.GetExemptSpaces(); len(spaces) > 0 {
		if !status.AwaitsRestore(m.Closed) {
			return c, status.Invalidf("set %s has data of its own, so every space needs the margin", t.cfg.Set)
		}
		c.Exempt = new([]terms.SpaceID)
		for _, space := range spaces {
			*c.Exempt = append(*c.Exempt, terms.SpaceID(space))
		}
	}
	return c, nil
}

// openAsNew opens a first Set that was bootstrapped closed, without a margin. It waits for no lease, because
// such a Set has never granted one.
func (t thisSet) openAsNew(ctx context.Context) error {
	if _, err := t.leading(); err != nil {
		return err
	}
	if err := t.cfg.CheckNoBackups(ctx); err != nil {
		return status.Invalidf("nothing was opened: %v", err)
	}
	first, err := t.group.Scan(disk.Filter{}, terms.Key{}, 1)
	switch m := &first.Meta; {
	case err != nil:
		return err
	case !status.AwaitsRestore(m.Closed) || m.Directory == nil || len(m.Directory.Map.Sets) > 1:
		return status.Invalidf("set %s is not the only Set of a cluster that has never served, so it cannot start at 1: see seqctl status", t.cfg.Set)
	case len(first.Records) > 0:
		return status.Invalidf("set %s has counters from a restore or an import, so it is not new: finish the restore, or pass --margin", t.cfg.Set)
	}
	if _, err := t.leader.Decree(ctx, state.Reopen{}); err != nil {
		return err
	}
	t.log.Warn("set opened as a new cluster")
	return nil
}

// witnessedGrowth estimates how many issued numbers the stores have lost. It compares the total
// counter growth that the AllocSvrs have seen with the total that this store has.
func (t thisSet) witnessedGrowth(m *state.Meta) uint64 {
	own := t.group.Growth().Total
	seen := own
	for _, a := range t.leader.Allocs(m) {
		seen = max(seen, a.Report.GetGrowth())
	}
	return seen - own
}

// restoreUsers installs a backup's users and cutover settings, unless the cluster has newer ones.
func (t thisSet) restoreUsers(ctx context.Context, q *seqpb.RestoreDetails) (restored bool, err error) {
	if len(q.GetUsers()) == 0 {
		return false, nil
	}
	saved, err := access.DecodeUsers(q.Users)
	if err != nil {
		return false, status.Invalidf("the backup's user list: %v", err)
	}
	var m state.Meta
	if err := t.group.Read(func(st *state.State) { m = st.Clone() }); err != nil {
		return false, err
	}
	sameCluster := q.UsersClusterId == m.Genesis.ClusterID
	if status.AwaitsRestore(m.Closed) && len(saved.List) > 0 &&
		slices.Equal(m.Users.List, []access.User{{Name: t.cfg.InitialAdmin, Role: access.Admin}}) {
		// Drop the administrator that was created at bootstrap. In the backup, that account may
		// have been removed or protected with a token, and the restore must not undo that.
		m.Users.List, m.Users.Version = nil, 0
	}
	switch {
	case sameCluster && saved.Version > m.Users.Version:
	case !sameCluster && (status.AwaitsRestore(m.Closed) || len(m.Users.List) == 0):
		if saved, err = mergeUsers(m.Users, saved); err != nil {
			return false, status.Invalidf("restore the users: %v", err)
		}
	default:
		return false, nil
	}
	_, err = t.leader.Decree(ctx, state.RestoreUsers{Users: saved})
	return err == nil, err
}

// mergeUsers adds a backup's users to those of a new cluster. If both have a user of the same name,
// the new cluster's user is kept.
func mergeUsers(own, saved access.Users) (_ access.Users, err error) {
	own.Key = access.NewToken()
	if len(own.List) == 0 {
		own.List = saved.List
	}
	for _, user := range saved.List {
		if !slices.ContainsFunc(own.List, func(u access.User) bool { return u.Name == user.Name }) {
			if own, err = own.Add(user, ""); err != nil {
				return own, err
			}
		}
	}
	return own, nil
}
