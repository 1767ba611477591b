package state

import (
	"fmt"
	"iter"
	"slices"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// direct changes the directory, and says why not.
func direct(s *State, index uint64, rep *Reply, change func(*sets.Directory) error) Refusal {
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
		if s.Closed != "" && s.ClusterVersion() >= RoundVersion {
			d.Map.Version += directoryVersionsSkipped // nodes may hold a lost map of the next version
		}
		s.Published = d.Published
		s.RouteVersion = index
	}
	return OK
}

func notTheDirectory(rep *Reply) Refusal {
	rep.Detail = "this set does not have the directory: ask the one that has"
	return RefusedDirectory
}

func (c AddSpace) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error {
		version := d.Map.Version
		err := d.AddSpace(c.Space, s.Spaces())
		if d.Map.Version != version {
			s.Ranges = sets.With(s.Ranges, sets.Whole(d.Spaces[len(d.Spaces)-1]))
		}
		return err
	})
}

func (c CreateSet) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.CreateSet(c.Name, c.Stores) })
}

func (c UpdateSet) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.UpdateSet(c.Name, c.Stores) })
}

func (c RetireSet) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.RetireSet(c.Name) })
}

func (c OpenPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.OpenPart(c.Move, c.Part, c.Range) })
}

func (c CommitPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.CommitPart(c.Move, c.Part, c.Keys, c.Checksum, c.FrozenUS) })
}

func (c AbortPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.AbortPart(c.Move, c.Part, c.Reason) })
}

func (c EndPart) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error {
		err := d.EndPart(c.Move, c.Part, c.NowMS)
		if err == nil && c.Next != (sets.Range{}) {
			_ = d.OpenPart(c.Move, c.Part+1, c.Next) // refused if the move was aborted meanwhile
		}
		return err
	})
}

func (c AbortMove) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) error { return d.AbortMove(c.Move, c.Reason, c.NowMS) })
}

func (c StartMove) apply(s *State, index uint64, rep *Reply) Refusal {
	return direct(s, index, rep, func(d *sets.Directory) (err error) {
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
	s.learn(index, c.Published)
	return OK
}

// validMap: p is of this cluster's spaces.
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

// learn keeps the newer map. The directory Set has none to learn.
func (m *Meta) learn(index uint64, p sets.Published) {
	if m.Directory == nil && p.Map.Version > m.Published.Map.Version {
		m.Published = p
		m.RouteVersion = index
	}
}

// newest is the newer one of p and the map that is known here.
func (m *Meta) newest(p sets.Published) *sets.Published {
	if p.Map.Version > m.Published.Map.Version {
		return &p
	}
	return &m.Published
}

// Users, and the cut-over that is on, are the directory's, and change by the first four of
// these alone. Every other Set has a copy, so that its nodes know them while the directory
// does not answer.
type (
	// PutUser adds a user. Key is the nodes' key, taken if there is none yet.
	PutUser struct {
		User access.User
		Key  string
	}
	DropUser struct{ Name string }
	// BeginCutover has the Redis ports ask another server for some keys. Key is as in PutUser.
	BeginCutover struct {
		Cutover access.Cutover
		Key     string
		// Reconnect changes the address or login of the running cutover.
		Reconnect bool `since:"2"`
	}
	EndCutover struct{ ID string }
	// PutUsers caches a newer list. An older one, or the same, changes nothing.
	PutUsers struct{ Users access.Users }
)

// changeUsers changes what the directory knows of users, and says why not.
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
		if err := checkKeysOf(&c.User, s.Spaces()); err != nil {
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

// checkKeysOf refuses a user who is narrowed to some keys and could have none.
func checkKeysOf(u *access.User, spaces []terms.Space) error {
	if u.Space == "" {
		return nil
	}
	for _, sp := range spaces {
		if sp.Name != u.Space {
			continue
		}
		if u.Prefix != "" && sp.Kind != terms.KindName {
			return fmt.Errorf("space %q has no names, and so none with a prefix", u.Space)
		}
		return nil
	}
	return fmt.Errorf("there is no space %q", u.Space)
}

// EncodedUsers is the list as it travels; nil if there never was a user.
func (m *Meta) EncodedUsers() []byte {
	if m.Users.Version == 0 {
		return nil
	}
	return m.Users.Encode(nil)
}

// Event is something that an operator may want to know of later.
type Event struct {
	// TimeMS is when it happened by the clock of whoever noticed, in Unix ms.
	TimeMS int64
	// Kind is what happened, as in "drain". Set is where, and About what it happened to.
	Kind, Set, About string
	// User who asked for it, and From where; empty: the cluster did it by itself.
	User, From string
	// Detail is what came of it; Failed: it was refused, or not completed.
	Detail string
	Failed bool
}

const (
	// eventTextMax bounds each text of an event, in bytes.
	eventTextMax = 240
	// EventsBytesMax bounds the log: with a full one, the oldest events make room.
	EventsBytesMax = 64 << 10
)

// Events is the log of the newest events. The list is never changed in place.
type Events struct {
	// Total is how many there ever were; it is the number of the newest one.
	Total uint64
	// List has the newest ones, in order.
	List []Event
}

// Note writes events into the directory's log. One that is there already, as after a reply
// that was lost, is not written again.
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

// After are the events with a higher number than that, in order, with their numbers.
func (e *Events) After(number uint64) iter.Seq2[uint64, Event] {
	return func(yield func(uint64, Event) bool) {
		at := e.Total - uint64(len(e.List))
		for _, ev := range e.List {
			if at++; at > number && !yield(at, ev) {
				return
			}
		}
	}
}

// size is about how many bytes an event takes.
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

// CheckKeysOf refuses a user whose space or prefix does not fit the cluster's spaces.
func (m *Meta) CheckKeysOf(u *access.User) error { return checkKeysOf(u, m.Spaces()) }
