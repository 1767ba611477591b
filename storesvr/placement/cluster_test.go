package placement

import (
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

type cluster struct {
	in    Input
	moved []int // how often each section has changed owner
}

func newCluster(sections int, sessions ...terms.SessionID) *cluster {
	c := &cluster{
		in:    Input{Now: time.Hour, Sections: make([]Section, sections), UnevenFor: time.Hour},
		moved: make([]int, sections),
	}
	for _, id := range sessions {
		c.join(id)
	}
	return c
}

func (c *cluster) join(id terms.SessionID) {
	c.in.Sessions = append(c.in.Sessions, Session{ID: id})
}

func (c *cluster) session(id terms.SessionID) *Session {
	i := slices.IndexFunc(c.in.Sessions, func(s Session) bool { return s.ID == id })
	return &c.in.Sessions[i]
}

func (c *cluster) lose(id terms.SessionID) {
	c.in.Sessions = slices.DeleteFunc(c.in.Sessions, func(s Session) bool { return s.ID == id })
	for i := range c.in.Sections {
		if s := &c.in.Sections[i]; s.Owner == id {
			s.Owner, s.Moving, s.To = 0, false, 0
		}
	}
}

// begin starts the planned moves. A section that has no owner is assigned immediately.
func (c *cluster) begin(moves []Move) {
	for _, m := range moves {
		s := &c.in.Sections[m.Section]
		if m.Reason == Unowned {
			s.Owner = m.To
			c.moved[m.Section]++
			continue
		}
		s.Moving, s.To = true, m.To
	}
}

func (c *cluster) finish() {
	for i := range c.in.Sections {
		if s := &c.in.Sections[i]; s.Moving {
			s.Owner, s.Moving, s.To, s.MovedAt = s.To, false, 0, c.in.Now
			c.moved[i]++
		}
	}
}

// settle plans and carries out moves until none remain. It returns the number of moves, not
// counting assignments of unowned sections.
func (c *cluster) settle(t interface{ Fatalf(string, ...any) }) int {
	total := 0
	for range 1000 {
		moves := Plan(c.in)
		if len(moves) == 0 && !c.in.Balancing {
			return total
		}
		c.in.Balancing = len(moves) > 0
		for _, m := range moves {
			if m.Reason != Unowned {
				total++
			}
		}
		c.begin(moves)
		c.finish()
		c.in.Now += time.Second
	}
	t.Fatalf("no end of moving")
	return 0
}

func (c *cluster) owned() map[terms.SessionID]int {
	n := map[terms.SessionID]int{}
	for i := range c.in.Sections {
		n[c.in.Sections[i].Owner]++
	}
	return n
}

func (c *cluster) load() map[terms.SessionID]float64 {
	n := map[terms.SessionID]float64{}
	for i := range c.in.Sections {
		n[c.in.Sections[i].Owner] += c.in.Sections[i].weight()
	}
	return n
}
