// Package diskroom decides whether bulk work fits on the disks of a Set's stores.
//
// A drop, a migration and an import write to all stores of a Set at once, so a disk that they fill stops the whole
// Set. They therefore leave a reserve on each disk, from which the store goes on serving.
package diskroom

import (
	"fmt"
	"math"
)

// These are about the most bytes that a key adds to the Raft log, the state file and the snapshots together.
const (
	// Deleted applies to a record that is swept. A deletion is written like any other change, and no file shrinks.
	Deleted = 32
	// Released applies to a key whose reservation ends, because a drop makes its space exact.
	Released = 96
	// Imported applies to a counter that seqctl import advances.
	Imported = 128
	// Migrated applies to a record that a Set receives, with its gaps and request IDs.
	Migrated = 256
)

const (
	// reserveMin is for the growth of the Raft log up to its next snapshot.
	reserveMin = 8 << 20
	// reservePerKey is for that snapshot, which is written before the previous one is deleted.
	reservePerKey = 24
)

// Paused begins the reason of a job that waits for free disk space.
const Paused = "paused until there is room: "

// Reserve returns the bytes that bulk work must leave free at a store with the given number of keys.
func Reserve(storedKeys uint64) uint64 { return reserveMin + storedKeys*reservePerKey }

// Disk is what a store reports of its disk.
type Disk struct {
	Set, Store string
	// Free is 0 if it is unknown.
	Free, Reserve uint64
}

// Fits returns how many keys of the given size fit on all the disks.
func Fits(disks []Disk, bytesPerKey uint64) uint64 {
	keys := uint64(math.MaxUint64)
	for _, d := range disks {
		if d.Free > 0 {
			keys = min(keys, (d.Free-min(d.Free, d.Reserve))/bytesPerKey)
		}
	}
	return keys
}

// Check returns an error that names the fullest disk, unless the keys fit on all of them.
func Check(disks []Disk, keys, bytesPerKey uint64) error {
	most := Fits(disks, bytesPerKey)
	for i, d := range disks {
		if keys > most && Fits(disks[i:i+1], bytesPerKey) == most {
			const mb = 1 << 20
			return fmt.Errorf("the disk of store %s of set %q has %d MB free, and at least %d keys need about %d MB",
				d.Store, d.Set, d.Free/mb, keys, (keys*bytesPerKey+d.Reserve+mb-1)/mb)
		}
	}
	return nil
}
