package admin

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// reopenCommand builds the Reopen command, choosing the safety margin to add to every counter.
func (svc *Service) reopenCommand(q *seqpb.ReopenSetRequest, rep *seqpb.ReopenSetReply) (c state.Reopen, err error) {
	var m state.Meta
	if err := svc.group.Read(func(st *state.State) { m = st.Clone() }); err != nil {
		return c, err
	}
	rep.Margin, rep.WitnessedGrowth = q.Margin, svc.witnessedGrowth(&m)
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
	return c, nil
}

// openAsNew opens a first Set that was bootstrapped closed, without a margin. It waits for no lease, because
// such a Set has never granted one.
func (svc *Service) openAsNew(ctx context.Context) error {
	if _, err := svc.leading(); err != nil {
		return err
	}
	if err := svc.cfg.CheckNoBackups(ctx); err != nil {
		return status.Invalidf("nothing was opened: %v", err)
	}
	first, err := svc.group.Scan(disk.Filter{}, terms.Key{}, 1)
	switch m := &first.Meta; {
	case err != nil:
		return err
	case status.KindOfClosed(m.Closed) != status.ClosedEmpty || m.Directory == nil || len(m.Directory.Map.Sets) > 1:
		return status.Invalidf("set %s is not the only Set of a cluster that has never served, so it cannot start at 1: see seqctl status", svc.cfg.Set)
	case len(first.Records) > 0:
		return status.Invalidf("set %s has counters from a restore or an import, so it is not new: pass --margin", svc.cfg.Set)
	}
	if _, err := svc.leader.Decree(ctx, state.Reopen{}); err != nil {
		return err
	}
	svc.log.Warn("set opened as a new cluster")
	return nil
}

// witnessedGrowth estimates how many issued numbers the stores have lost. It compares the total
// counter growth that the AllocSvrs have seen with the total that this store has.
func (svc *Service) witnessedGrowth(m *state.Meta) uint64 {
	own := svc.group.Growth().Total
	seen := own
	for _, a := range svc.leader.Allocs(m) {
		seen = max(seen, a.Report.GetGrowth())
	}
	return seen - own
}
