package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Origin says how a command came to see a copy.
type Origin int

// These are the origins, from the weakest claim to the strongest.
const (
	// Nearby is a copy next to a named one, or in the node's backup_dir or backup_url.
	Nearby Origin = iota
	// InFolder is a copy in a folder that the operator has named.
	InFolder
	// OwnData is the data directory of the node that is recovered.
	OwnData
	// Named is a file that the operator has named.
	Named
)

// Copy is a backup of a Set.
type Copy struct {
	// Name identifies the copy in messages and for --exclude.
	Name   string
	Origin Origin
	// Err says why the copy cannot be used. Its Heading and Meta are still set if they are intact.
	Err error
	// Summary has its Keys and Checksum once the copy is verified.
	backup.Summary
	// Applied is the Raft index of its data.
	Applied uint64
	Bytes   int64
	// Missed is the sum of the margins of the restores that the copy does not include. Prepare
	// sets it, and Merge adds it to the copy's counters.
	Missed terms.Seq

	// highestUID has an entry for each space in which the copy has counters, once it is verified. The value
	// is meaningful for a space of uids.
	highestUID map[string]uint64

	place Place
	file  string
	// download holds the verified bytes of a copy in a bucket, if there was room for them.
	download *os.File
}

// ID returns the ID of the copy's cluster.
func (c *Copy) ID() string { return c.Meta.Genesis.ClusterID }

// Whose names the copy's cluster.
func (c *Copy) Whose() string {
	return fmt.Sprintf("cluster %s (ID %s)", c.Meta.Genesis.Cluster, c.ID())
}

func (c *Copy) remote() bool { return bucket.IsURL(c.file) }

// namedErr returns Err with the copy's name.
func (c *Copy) namedErr() error {
	if c.Err == nil || errors.As(c.Err, new(*fs.PathError)) {
		return c.Err
	}
	return fmt.Errorf("%s: %w", c.Name, c.Err)
}

func filter(all []*Copy, wanted func(*Copy) bool) []*Copy {
	return slices.DeleteFunc(slices.Clone(all), func(c *Copy) bool { return !wanted(c) })
}

// first returns the first element that is wanted, or nil.
func first[T any](all []*T, wanted func(*T) bool) *T {
	if i := slices.IndexFunc(all, wanted); i >= 0 {
		return all[i]
	}
	return nil
}

// AsOf returns the time up to which the copy covers all issued numbers. A recovery advances all
// counters, so that is the time of the last recovery if it is later than the data.
func (c *Copy) AsOf() time.Time {
	if last := c.lastRestore(); last.After(c.Made) {
		return last
	}
	return c.Made
}

// lastRestore returns the time of the latest recovery or reopening that the copy includes, or the zero time.
func (c *Copy) lastRestore() time.Time {
	if times := c.Meta.Recovery.Restores; len(times) > 0 {
		return time.UnixMilli(slices.Max(times)).UTC()
	}
	return time.Time{}
}

// restoresAreIn reports whether other data includes the copy's recoveries and reopenings.
func (c *Copy) restoresAreIn(other *state.Meta) bool {
	last := c.lastRestore()
	return last.IsZero() || slices.Contains(other.Recovery.Restores, last.UnixMilli())
}

// CheckWasOpen rejects a backup of a closed Set, whose counters may be older than its date suggests.
func (c *Copy) CheckWasOpen() error {
	if c.wasOpen() {
		return nil
	}
	return fmt.Errorf("%s was taken while set %s was closed, so its counters may be missing or stale: "+
		"use an earlier backup, or restore it with %s that is above every number that a key may have reached",
		c.Name, c.Set, adviseMargin([]*Copy{c}))
}

// Dated reports whether AsOf can be trusted. The counters of a closed Set may be older than its data.
func (c *Copy) Dated() bool { return c.wasOpen() && !c.AsOf().IsZero() }

func (c *Copy) wasOpen() bool { return c.Meta.Closed == "" }

// HasServed is false for the copy of a Set that was bootstrapped closed, and has never opened.
func (c *Copy) HasServed() bool { return status.KindOfClosed(c.Meta.Closed) != status.ClosedEmpty }

// Progress places the copy in the history of its Set.
func (c *Copy) Progress() status.Progress {
	g := &c.Meta.Genesis
	return status.ProgressOf(g.ClusterID, g.BootstrapID, c.Untouched, c.Applied)
}
