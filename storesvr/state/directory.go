package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

func changeDirectory(s *State, index uint64, rep *Reply, change func(*sets.Directory) error) Refusal {
	d := s.Directory
	if d == nil {
		return notTheDirectory(rep)
	}
	version := d.Map.Version
	if err := change(d); err != nil {
		rep.Detail = sets.Text(err, s.Spaces())
		return RefusedDirectory
	}
	if d.Map.Version != version {
		if s.Closed != "" && s.skipsDirectoryVersions() {
			d.Map.Version += directoryVersionsSkipped // nodes may have cached a higher map version before the data loss
		}
		s.Published = d.Published
		s.RouteVersion = index
	}
	return OK
}

func notTheDirectory(rep *Reply) Refusal {
	rep.Detail = "this set does not hold the directory: send the request to the directory set"
	return RefusedDirectory
}

func (c AddSpace) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error {
		version := d.Map.Version
		err := d.AddSpace(c.Space, s.Spaces())
		if d.Map.Version != version {
			s.Ranges = sets.With(s.Ranges, sets.Whole(d.Spaces[len(d.Spaces)-1]))
		}
		return err
	})
}

func (c CreateSet) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.CreateSet(c.Name, c.Stores) })
}

func (c UpdateSet) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.UpdateSet(c.Name, c.Stores, c.Recovery) })
}

func (c RetireSet) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.RetireSet(c.Name) })
}

func (c OpenPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.OpenPart(c.Move, c.Part, c.Range) })
}

func (c CommitPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.CommitPart(c.Move, c.Part, c.Keys, c.Checksum, c.FrozenUS) })
}

func (c AbortPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.AbortPart(c.Move, c.Part, c.Reason) })
}

func (c EndPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error {
		err := d.EndPart(c.Move, c.Part, c.NowMS)
		if err == nil && c.Next != (sets.Range{}) {
			_ = d.OpenPart(c.Move, c.Part+1, c.Next)
		}
		return err
	})
}

func (c AbortMove) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.AbortMove(c.Move, c.Reason, c.NowMS) })
}

func (c StartMove) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) (err error) {
		rep.Move, err = d.StartMove(c.From, c.To, c.Ranges, s.Spaces(), c.NowMS)
		return err
	})
}

func (c PutMap) apply(s *State, index uint64, _ *Reply) Refusal {
	if s.Directory != nil {
		return RefusedDirectory
	}
	if !s.validMap(c.Published) {
		return RefusedInvalid
	}
	s.cacheMap(index, c.Published)
	return OK
}

func (m *Meta) validMap(p sets.Published) bool {
	if p.Validate() != nil {
		return false
	}
	spaces := m.Genesis.Spaces
	if len(p.Spaces) > 0 {
		if !startsWith(p.Spaces, spaces) {
			return false
		}
		spaces = p.Spaces
	}
	return p.Map.Version == 0 || p.Map.Validate(spaces) == nil
}

func startsWith(all, first []terms.Space) bool {
	return len(all) >= len(first) && slices.EqualFunc(all[:len(first)], first, func(a, b terms.Space) bool { return a.Layout() == b.Layout() })
}

func (m *Meta) cacheMap(index uint64, p sets.Published) {
	if m.Directory == nil && p.Map.Version > m.Published.Map.Version {
		m.Published = p
		m.RouteVersion = index
	}
}

func (m *Meta) newest(p sets.Published) *sets.Published {
	if p.Map.Version > m.Published.Map.Version {
		return &p
	}
	return &m.Published
}

// These commands manage the user list and the settings for migrating from Redis. The directory Set
// holds the original. Every other Set caches a copy, so that its nodes keep working while the
// directory is unreachable.
type (
	// PutUser adds a user. If the nodes have no shared authentication token yet, Key becomes that
	// token.
	PutUser struct {
		User access.User
		Key  string
	}
	DropUser struct{ Name string }
	// BeginCutover starts a live migration from Redis, during which the AllocSvrs consult Redis for
	// some keys. If the nodes have no shared authentication token yet, Key becomes that token.
	BeginCutover struct {
		Cutover access.Cutover
		Key     string
		// Reconnect means that a migration from Redis is already running, and that this command
		// only changes its Redis address or credentials.
		Reconnect bool `since:"2"`
	}
	EndCutover struct{ ID string }
	// PutUsers caches the directory's user list if it is newer than the cached one.
	PutUsers struct{ Users access.Users }
)

func changeUsers(s *State, rep *Reply, change func(access.Users) (access.Users, error)) Refusal {
	if s.Directory == nil {
		return notTheDirectory(rep)
	}
	next, err := change(s.Users)
	if err != nil {
		rep.Detail = err.Error()
		return RefusedDirectory
	}
	s.Users = next
	return OK
}

func (c PutUser) apply(s *State, _ uint64, rep *Reply) Refusal {
	return changeUsers(s, rep, func(u access.Users) (access.Users, error) {
		if err := s.CheckKeysOf(&c.User); err != nil {
			return u, err
		}
		return u.Add(c.User, c.Key)
	})
}

func (c DropUser) apply(s *State, _ uint64, rep *Reply) Refusal {
	return changeUsers(s, rep, func(u access.Users) (access.Users, error) { return u.Remove(c.Name) })
}

func (c BeginCutover) apply(s *State, _ uint64, rep *Reply) Refusal {
	return changeUsers(s, rep, func(u access.Users) (access.Users, error) {
		if slices.Contains(terms.DroppedNames(s.Spaces()), c.Cutover.Names) {
			return u, fmt.Errorf("space %q was dropped: name another space", c.Cutover.Names)
		}
		if c.Reconnect {
			return u.Reconnect(c.Cutover)
		}
		return u.Begin(c.Cutover, c.Key)
	})
}

func (c EndCutover) apply(s *State, _ uint64, rep *Reply) Refusal {
	return changeUsers(s, rep, func(u access.Users) (access.Users, error) { return u.End(c.ID) })
}

func (c PutUsers) apply(s *State, _ uint64, _ *Reply) Refusal {
	switch {
	case s.Directory != nil:
		return RefusedDirectory
	case c.Users.Check() != nil:
		return RefusedInvalid
	case c.Users.Version > s.Users.Version:
		s.Users = c.Users
	}
	return OK
}

// EncodedUsers returns the wire encoding of the user list, or nil if there has never been a user.
func (m *Meta) EncodedUsers() []byte {
	if m.Users.Version == 0 {
		return nil
	}
	return m.Users.Encode(nil)
}

// Event is an entry in the cluster's event log for operators.
type Event struct {
	// TimeMS is the time of the event on the reporting node's clock, in Unix milliseconds.
	TimeMS int64
	// Kind is the type of event, such as "drain". Set is the Set in which it happened, and About is
	// its subject.
	Kind, Set, About string
	// User is the user who requested the action, and From is the request's address. Both are empty
	// for an automatic action.
	User, From string
	// Detail describes the outcome. Failed is set if the action was rejected or did not complete.
	Detail string
	Failed bool
}

const (
	// eventTextMax is the maximum length in bytes of each string in an event.
	eventTextMax = 240
	// EventsBytesMax is the size limit of the event log, beyond which the oldest events are
	// evicted.
	EventsBytesMax = 64 << 10
)

// Events is the log of the newest events. The list is never changed in place.
type Events struct {
	// Total counts all events ever logged, and so is the number of the newest event.
	Total uint64
	// List holds the most recent events, oldest first.
	List []Event
}

// Note appends events to the directory's log. It skips an event that is already there, so that a
// retry after a lost reply is harmless.
type Note struct{ Events []Event }

func (c Note) apply(s *State, _ uint64, rep *Reply) Refusal {
	if s.Directory == nil {
		return notTheDirectory(rep)
	}
	e := &s.Events
	list := slices.Clone(e.List)
	for _, ev := range c.Events {
		for _, text := range []*string{&ev.Kind, &ev.Set, &ev.About, &ev.User, &ev.From, &ev.Detail} {
			*text = shortened(*text)
		}
		if !slices.Contains(list, ev) {
			list = append(list, ev)
			e.Total++
		}
	}
	bytes, first := 0, len(list)
	for first > 0 && bytes+list[first-1].size() <= EventsBytesMax {
		first--
		bytes += list[first].size()
	}
	e.List = slices.Clone(list[first:])
	return OK
}

// After iterates, oldest first, over the events whose sequence numbers are above the given one.
func (e *Events) After(number uint64) iter.Seq2[uint64, Event] {
	return func(yield func(uint64, Event) bool) {
		at := e.Total - uint64(len(e.List))
		for _, ev := range e.List {
			at++
			if at > number && !yield(at, ev) {
				return
			}
		}
	}
}

func (e *Event) size() int {
	const numbers = 16
	return numbers + len(e.Kind) + len(e.Set) + len(e.About) + len(e.User) + len(e.From) + len(e.Detail)
}

func shortened(t string) string {
	if len(t) <= eventTextMax {
		return t
	}
	const dots = "…"
	n := eventTextMax - len(dots)
	for n > 0 && !utf8.RuneStart(t[n]) {
		n--
	}
	return t[:n] + dots
}

// CheckKeysOf validates a user's key restrictions. Each space must exist, and a prefix is
// allowed only for string keys.
func (m *Meta) CheckKeysOf(u *access.User) error {
	if u.Space == "" {
		return nil
	}
	names, spaces := strings.Split(u.Space, ","), m.Spaces()
	if len(names) > 1 && !m.allowsSpaceLists() {
		return fmt.Errorf("user %q can have several spaces once all nodes are upgraded", u.Name)
	}
	for _, name := range names {
		switch space, exists := terms.SpaceNamed(spaces, name); {
		case !exists:
			return fmt.Errorf("there is no space %q", name)
		case space.Dropped:
			return fmt.Errorf("space %q was dropped: name another space", name)
		case u.Prefix != "" && space.Kind != terms.KindName:
			return fmt.Errorf("space %q has no names, so a prefix cannot be used with it", name)
		}
	}
	return nil
}
