package moves

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/diskroom"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// keysPerDiskCheck bounds the work between two checks of the disks, because other writers fill them too. A check can
// wait askTimeout for a store that is down, so it is not made for each piece.
const keysPerDiskCheck = 1 << 17

// diskBudget pauses a job before it fills a disk of the Set to which it writes. It ignores the stores that do not
// answer.
type diskBudget struct {
	set         string
	bytesPerKey uint64
	// left is the number of keys that the job may write before the next check.
	left uint64
}

// take returns an error, after which the job should wait and try again, unless the keys fit.
func (b *diskBudget) take(ctx context.Context, svc *Service, keys int) error {
	n := uint64(keys)
	if n > b.left {
		disks := disksOf(b.set, svc.askStores(ctx, b.set))
		if err := diskroom.Check(disks, n, b.bytesPerKey); err != nil {
			return fmt.Errorf("%s%w", diskroom.Paused, err)
		}
		b.left = max(n, min(diskroom.Fits(disks, b.bytesPerKey), keysPerDiskCheck))
	}
	b.left -= n
	return nil
}

// Disk returns the free bytes on this node's disk, and how many of them bulk work must leave free. Both are 0 if
// the free space is unknown.
func (svc *Service) Disk() (free, reserve uint64) {
	if svc.cfg.Free == nil {
		return 0, 0
	}
	free, err := svc.cfg.Free()
	if err != nil {
		if !errors.Is(err, errors.ErrUnsupported) {
			svc.log.Warn("free disk space is unknown", zap.Error(err))
		}
		return 0, 0
	}
	return max(1, free), diskroom.Reserve(svc.group.EstimateKeys())
}

func disksOf(set string, stores []*seqpb.PartStateReply) (disks []diskroom.Disk) {
	for _, s := range stores {
		disks = append(disks, diskroom.Disk{Set: set, Store: s.Store, Free: s.FreeBytes, Reserve: s.ReserveBytes})
	}
	return disks
}
