package logwriter

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leader may have two commits in flight. That hides the round trip to its followers, but each disk still
// makes one write at a time. If a write takes longer than the round trip, the second commit only waits for the
// disk, and the rounds become smaller. Commits therefore overlap only while the network takes about as long
// as the disk, or longer.
//
// Overload must not look like distance. So the network is measured by its shortest round trip, which overload
// cannot raise, and the disks by recent writes, which it does raise.

const (
	// overlapCheckEvery is the least time between two checks. Only commits cause checks.
	overlapCheckEvery = time.Second
	// distanceSamples is how many heartbeats a follower must have answered before its distance counts.
	distanceSamples = 32
	// Below distanceMin, a commit's time is mostly the processors' work, which more rounds would add to.
	distanceMin = 500 * time.Microsecond
	// Overlap begins if the distance is at least enterPercent of a write. It ends if the distance is below
	// leavePercent of a write in leaveChecks checks in a row.
	enterPercent = 80
	leavePercent = 65
	leaveChecks  = 2
	// serialFor is how long commits stay serial after that. Overlap makes more writes, so on a volume with
	// limited IOPS, it may itself have slowed the disk.
	serialFor = time.Minute
)

// commitPath is what a commit waits for. It is zero if that is unknown, or if the leader is the sole voter.
type commitPath struct {
	// distance is the round trip to the follower that completes the nearest majority.
	distance time.Duration
	// write is the time of a write on that follower or on the leader, whichever is longer.
	write time.Duration
}

// overlapMode is the decision of one term. Its zero value is serial.
type overlapMode struct {
	on bool
	// slowChecks counts the latest checks that all found the disks too slow.
	slowChecks  int
	serialUntil time.Time
}

// next returns the mode after a check.
func (m overlapMode) next(now time.Time, path commitPath) overlapMode {
	distant := path.distance >= distanceMin
	if !m.on {
		m.on = distant && path.distance >= path.write*enterPercent/100 && !now.Before(m.serialUntil)
		return m
	}
	if path.distance >= path.write*leavePercent/100 {
		m.slowChecks = 0
	} else {
		m.slowChecks++
	}
	if !distant || m.slowChecks == leaveChecks {
		return overlapMode{serialUntil: now.Add(serialFor)}
	}
	return m
}

// Overlap decides whether a leader's commits overlap.
type Overlap struct {
	writer *Writer

	mu        sync.Mutex
	term      uint64
	mode      overlapMode
	checkedAt time.Time
}

// Decide reports whether the next commit of a term may overlap with another. If a check is due, it calls
// peers for the other voters that answer, and for the number of all voters.
func (o *Overlap) Decide(term uint64, peers func() (answering []raft.ServerID, voters int)) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if term != o.term {
		o.term, o.mode = term, overlapMode{}
	}
	if now := time.Now(); now.Sub(o.checkedAt) >= overlapCheckEvery {
		answering, voters := peers()
		path := o.writer.Followers.nearestMajority(term, answering, voters)
		path.write = max(path.write, o.writer.Disk.State().Typical)
		o.mode, o.checkedAt = o.mode.next(now, path), now
	}
	return o.mode.on
}

// InEffect returns the latest decision of a term.
func (o *Overlap) InEffect(term uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return term == o.term && o.mode.on
}

// nearestMajority returns the path to the follower that completes the nearest majority, of which the leader
// is a part. It starts a new measurement of the followers' writes.
func (f *Followers) nearestMajority(term uint64, answering []raft.ServerID, voters int) commitPath {
	f.mu.Lock()
	defer f.mu.Unlock()
	var paths []commitPath
	for id, p := range f.byID {
		if p.heartbeats >= distanceSamples && slices.Contains(answering, id) {
			paths = append(paths, commitPath{distance: p.distance, write: max(0, p.quickestAppend-p.distance)})
		}
		p.appendsSinceCheck = 0
	}
	needed := voters / 2
	if term != f.term || needed == 0 || len(paths) < needed {
		return commitPath{}
	}
	// A follower with a slow disk completes no commit, however near it is.
	slices.SortFunc(paths, func(a, b commitPath) int { return cmp.Compare(a.distance+a.write, b.distance+b.write) })
	return paths[needed-1]
}
