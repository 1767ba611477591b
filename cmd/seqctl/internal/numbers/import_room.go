package numbers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/diskroom"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	// uncheckedCountersMax is the size up to which an import writes no more than a moment of ordinary calls does.
	uncheckedCountersMax = 4096
	roomPoll             = 500 * time.Millisecond
)

// checkRoom refuses an import that may fill the disk of a store. It counts every counter as new.
func (im *importing) checkRoom(ctx context.Context) error {
	total := im.spool.Count - im.repeated
	if total <= uncheckedCountersMax {
		return nil
	}
	counts, err := im.countPerSet(total)
	if err != nil {
		return err
	}
	if !im.dry {
		im.targetSets = slices.Collect(maps.Keys(counts))
	}
	view, err := allsets.Ask(ctx, im.App)
	if err != nil { // The import itself can outlast a failover, and reports an interruption.
		if ctx.Err() == nil {
			warn(im.App, "the stores' free disk space is unknown: %v", app.OneLine(err))
		}
		return nil
	}
	if err := view.Incomplete(); err != nil {
		warn(im.App, "the free disk space of some stores is unknown: %v", err)
	}
	for i := range view.Sets {
		set := &view.Sets[i]
		switch err := diskroom.Check(allsets.Disks(set), counts[set.Name], diskroom.Imported); {
		case err == nil:
		case im.dry:
			warn(im.App, "the import would be refused: %v", err)
		default:
			return fmt.Errorf("%w: free up space there, or import fewer counters", err)
		}
	}
	return nil
}

func (im *importing) countPerSet(total uint64) (map[string]uint64, error) {
	counts, routes := map[string]uint64{}, im.advancer.Cl.Routes()
	if len(routes.Map.Sets) == 1 {
		return map[string]uint64{routes.Map.Sets[0]: total}, nil
	}
	return counts, im.spool.EachCounter(func(c counters.SpooledRow) error {
		set, _ := routes.Map.Lookup(c.Space, c.Position)
		counts[set]++
		return nil
	})
}

// watchRoom sets lacksRoom once a store is down to its reserve. The import may not be the only writer to that disk.
func (im *importing) watchRoom(ctx context.Context) (lacksRoom *atomic.Pointer[error], stop func()) {
	lacksRoom = new(atomic.Pointer[error])
	return lacksRoom, notify.Background(ctx, func(ctx context.Context) {
		for len(im.targetSets) > 0 && notify.Pause(ctx, roomPoll) {
			view, err := allsets.Ask(ctx, im.App)
			if err != nil {
				continue
			}
			for i := range view.Sets {
				set := &view.Sets[i]
				err := diskroom.Check(allsets.Disks(set), advanceBatchSize, diskroom.Imported)
				if err != nil && slices.Contains(im.targetSets, set.Name) {
					lacksRoom.Store(&err)
				}
			}
		}
	})
}
