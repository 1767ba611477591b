package state

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

const restoresKept = 16

// Recovery is what a Set records about its backups and restores.
type Recovery struct {
	Growth growth.Reading
	// Backup describes the newest backup that an operator has downloaded.
	Backup Coverage
	// Restores holds the times of recent restores from backup (Unix ms, ascending), which are
	// passed on to clients. The slice is never changed in place. Floor is the initial value of new
	// counters since the last restore.
	Restores []int64
	Floor    terms.Seq
	// Ancestors maps the ID of each cluster that this one was restored from, directly or not, to the
	// time of that restore (Unix ms). The map is never changed in place.
	Ancestors map[string]int64 `since:"7"`
	// Exempt lists the spaces to which no restore margin applies; see exempt.go. The slice is never changed
	// in place.
	Exempt []terms.SpaceID `json:",omitempty" since:"10"`
	// Replaced is what the latest recovery has left behind. No command changes it.
	Replaced Replaced `json:",omitzero" since:"12"`
	// Inherited has, for each space, the amount by which migrations have raised the start of its unused keys; see
	// exempt.go. The map is never changed in place.
	Inherited map[terms.SpaceID]terms.Seq `json:",omitempty" since:"12"`
}

// Coverage summarizes a Set's state at the time of a backup. Backup headers store it as JSON.
type Coverage struct {
	MadeMS      int64  `json:"made_ms"`
	BootstrapID string `json:"bootstrap_id"`
	// Growth and PeakRate are the values of growth.Reading.Total and growth.Reading.Peak when the
	// backup was taken.
	Growth   uint64    `json:"growth"`
	PeakRate uint64    `json:"peak_rate"`
	Floor    terms.Seq `json:"floor"`
	// Ranges is a checksum of the Set's key ranges. The directory Set also includes the time of
	// each space's last switch to or from exact, and its revision. Users is the version of the user list,
	// without its minor changes.
	Ranges uint32 `json:"ranges"`
	Users  uint64 `json:"users"`
}

// Coverage describes the state that a backup taken now would contain.
func (m *Meta) Coverage(r growth.Reading, now time.Time) Coverage {
	var ranges []byte
	for _, own := range m.Ranges {
		ranges = fmt.Appendf(ranges, "%d:%d-%d,", own.Space, own.Lo, own.Last)
	}
	for _, sp := range m.Spaces() {
		if sp.SwitchedMS != 0 && m.Directory != nil {
			ranges = fmt.Appendf(ranges, "%d@%d,", sp.ID, sp.SwitchedMS)
		}
		if sp.Revision != 0 && m.Directory != nil {
			ranges = fmt.Appendf(ranges, "%d+%d,", sp.ID, sp.Revision)
		}
	}
	c := Coverage{
		MadeMS: now.UnixMilli(), BootstrapID: m.Genesis.BootstrapID, Growth: r.Total, PeakRate: r.PeakAt(now),
		Floor: m.Untouched, Ranges: crc32.ChecksumIEEE(ranges),
	}
	if m.Directory != nil {
		c.Users = m.Users.Version - m.Users.Minor
	}
	return c
}

// Outdated compares a backup with the current state. It returns the reason why a new backup is
// needed, or "" if none is.
func (c Coverage) Outdated(now Coverage) string {
	grown := now.Growth - min(now.Growth, c.Growth)
	margin := growth.Margin(c.PeakRate, time.Duration(now.MadeMS-c.MadeMS)*time.Millisecond)
	switch {
	case now.Floor > c.Floor:
		return "a restore has advanced the counters"
	case c.BootstrapID != now.BootstrapID && now.Growth == 0:
		// Do not back up a new Set that is still empty. It may be replacing a lost Set, whose
		// backups must remain the newest.
		return ""
	case c.BootstrapID != now.BootstrapID:
		return "the newest one is from an earlier release or bootstrap"
	case growth.Outgrown(grown, margin):
		return fmt.Sprintf("a counter grew by up to %d, and the restore margin is %d", grown, margin)
	case c.Ranges != now.Ranges:
		return "a space was added, switched or dropped, or keys were moved"
	case c.Users < now.Users:
		return "the users, the Redis databases or the cutover changed"
	}
	return ""
}

// NoteRecovery records counter growth and the latest backup in Meta.Recovery.
type NoteRecovery struct {
	Growth growth.Reading
	// Backup is ignored if it is zero.
	Backup Coverage
	// NowMS is the current time in Unix milliseconds. It serves as the time of any earlier restore
	// that has no recorded time.
	NowMS int64
}

func (c NoteRecovery) apply(s *State, index uint64, _ *Reply) Refusal {
	if c.Growth.Total >= s.Recovery.Growth.Total {
		s.Recovery.Growth = c.Growth
	}
	if c.Backup != (Coverage{}) {
		s.Recovery.Backup = c.Backup
	}
	if s.Untouched > s.Recovery.Floor {
		s.addRestores([]int64{c.NowMS})
		s.RouteVersion = index
	}
	return OK
}

func (m *Meta) addRestores(times []int64) {
	all := slices.Concat(m.Recovery.Restores, times)
	slices.Sort(all)
	all = slices.Compact(all)
	m.Recovery.Restores, m.Recovery.Floor = all[max(0, len(all)-restoresKept):], m.Untouched
}

// RestoreUsers replaces the user list and all that is stored with it, but keeps any existing shared
// secret. Users cannot be restored one by one, because adding the first turns authentication on.
type RestoreUsers struct{ Users access.Users }

// ChangeUsers returns the command that stores a changed copy of the current user list. The command raises the version, so
// it takes back the copy's own increase. Users.Minor could otherwise never keep up with the version.
func (m *Meta) ChangeUsers(changed access.Users) RestoreUsers {
	changed.Version = m.Users.Version
	return RestoreUsers{Users: changed}
}

func (c RestoreUsers) apply(s *State, _ uint64, rep *Reply) Refusal {
	return changeUsers(s, rep, func(old access.Users) (access.Users, error) {
		next := c.Users
		next.Version, next.Key = max(old.Version, next.Version)+1, cmp.Or(old.Key, next.Key)
		return next, next.Check()
	})
}

// CutoverFence returns the internal key that records whether Redis or seqsvr is serving during a
// migration from Redis. It returns the zero Key if there is no such migration. The key holds a
// status and not a counter, so restores must not increase it.
func (m *Meta) CutoverFence() (key terms.Key) {
	if c := m.Users.Cutover; c != nil {
		if space, exists := terms.SpaceNamed(m.Spaces(), c.Names); exists {
			key, _ = space.NameKey(access.CutoverKey(":" + c.ID))
		}
	}
	return key
}

// isGrowth reports whether a counter change counts as growth. None does while the Set is out of
// service, which is when a backup is loaded.
func (s *State) isGrowth(k terms.Key, from, to terms.Seq, jump bool) bool {
	return to > from && s.Closed == "" && (!jump || k != s.CutoverFence())
}

// grew reports a counter increase to the OnGrowth callback.
func (s *State) grew(k terms.Key, from, to terms.Seq, jump bool) {
	if s.OnGrowth != nil && s.isGrowth(k, from, to, jump) {
		s.OnGrowth(k, uint64(to-from), jump)
	}
}

// created reports a new key's first value to the OnCreate callback, or else to OnGrowth.
func (s *State) created(k terms.Key, value terms.Seq) {
	start := s.UntouchedIn(k.Space)
	if s.OnCreate == nil {
		s.grew(k, start, value, true)
	} else if s.isGrowth(k, start, value, true) {
		s.OnCreate(uint64(value - start))
	}
}
