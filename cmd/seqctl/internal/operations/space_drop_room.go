package operations

import (
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/internal/diskroom"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// checkRoomToDrop checks that every Set can delete its records of a space. The first Set must also receive the
// other Sets' keys, and end the reservations of an ordinary space. Only that last step cannot pause.
func checkRoomToDrop(all []answers.Set, space terms.Space) error {
	var total uint64
	for i := range all {
		keys, _ := keysToDrop(&all[i], space)
		total += keys
	}
	for i := range all {
		set := &all[i]
		keys, reserved := keysToDrop(set, space)
		bytesPerKey := uint64(diskroom.Deleted)
		if set.Said.GetDirectory() && total > 0 {
			bytes := (total-keys)*diskroom.Migrated + reserved*diskroom.Released
			keys, bytesPerKey = total, bytesPerKey+bytes/total
		}
		if err := diskroom.Check(allsets.Disks(set), keys, bytesPerKey); err != nil {
			return err
		}
	}
	return nil
}

// keysToDrop estimates how many keys a Set has in a space, and how many of them have a reservation.
func keysToDrop(set *answers.Set, space terms.Space) (keys, reserved uint64) {
	var inOtherSpaces, inMemory uint64
	for _, counted := range set.Said.GetSpaceKeys() {
		if counted.Space == space.Name {
			keys = counted.Keys
		} else {
			inOtherSpaces += counted.Keys
		}
	}
	if space.Exact {
		return keys, 0
	}
	for _, node := range set.Said.GetAllocs() {
		inMemory += node.Keys
	}
	if set.Said.GetKeysAgeMs() > 0 {
		// The leader's count lags by minutes after a load test, but the AllocSvrs' counts do not.
		keys = max(keys, inMemory-min(inMemory, inOtherSpaces))
	}
	if set.Said.GetUnsettledEpochs() > 0 { // A lost AllocSvr has held reservations too.
		return keys, keys
	}
	return keys, min(keys, inMemory)
}

// whyDeletionWaits names a disk that is too full for the next records of a dropped space, or returns "". The amount
// is that for all the records that are left.
func whyDeletionWaits(all []answers.Set, space terms.Space) string {
	for i := range all {
		disks := allsets.Disks(&all[i])
		counts, _ := sumKeys(all[i:i+1], []terms.Space{space}) // The caller has checked the counts.
		left := counts[space.Name]
		if diskroom.Fits(disks, diskroom.Deleted) < min(left, state.SweepMax) {
			return diskroom.Paused + diskroom.Check(disks, left, diskroom.Deleted).Error()
		}
	}
	return ""
}
