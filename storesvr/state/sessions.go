package state

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// apply creates a new session. It inherits nothing from the node's earlier sessions, because the
// new process does not know which numbers they issued.
func (c Register) apply(s *State, index uint64, rep *Reply) Refusal {
	if !validText(c.Node) || !validText(c.Addr) {
		return RefusedInvalid
	}
	m := &s.Meta
	m.clearLost(c.Node)
	m.NextSession++
	ses := &SessionState{
		ID:          m.NextSession,
		Incarnation: 1,
		Node:        c.Node,
		Addr:        c.Addr,
		RedisAddr:   c.RedisAddr,
		HTTPAddr:    c.HTTPAddr,
		Version:     c.Version,
		Changed:     index,
	}
	m.Sessions[ses.ID] = ses
	m.RouteVersion = index
	rep.Session = *ses
	return OK
}

// apply increments the session's incarnation, which invalidates its in-flight batches. The
// sender's own count may be lower if the reply to an earlier Resume was lost. That is accepted, so
// that a leader failure does not cost the AllocSvr its session.
func (c Resume) apply(s *State, index uint64, rep *Reply) Refusal {
	if !validText(c.Addr) {
		return RefusedInvalid
	}
	if !s.Bugs.TrustOldStore && s.isStale(c.Session, c.From, c.Acked) {
		return s.closeAsStale(index, c.Session, c.Acked, rep)
	}
	ses, ok := s.Meta.Sessions[c.Session]
	if !ok {
		return RefusedSession
	}
	rep.Session = *ses
	if c.Sent != 0 && ses.LastBatch > c.Sent && !s.Bugs.TrustOldArena {
		return RefusedOldArena
	}
	if c.From == 0 || c.From < ses.Acted || c.From > ses.Incarnation || ses.Incarnation == math.MaxUint32 {
		return RefusedIncarnation
	}
	ses.Incarnation++
	ses.Addr, ses.RedisAddr, ses.HTTPAddr, ses.Version = c.Addr, c.RedisAddr, c.HTTPAddr, c.Version
	ses.Leaving = false
	ses.Changed = index
	s.Meta.RouteVersion = index
	rep.Session, rep.Owned = *ses, s.Owned(ses.ID)
	return OK
}

func (c Expire) apply(s *State, index uint64, _ *Reply) Refusal {
	ses, refusal := s.session(c.Session, c.Incarnation)
	if refusal != OK {
		return refusal
	}
	s.end(index, c.Session)
	s.recordLost(ses)
	s.recordEnded(ses)
	return OK
}

// end removes a session. The numbers that it had reserved become gaps.
func (s *State) end(index uint64, id terms.SessionID) {
	s.endWaiting(id)
	for i := range s.Meta.Sections {
		if s.Meta.Sections[i].Owner == id {
			s.lose(index, terms.Section(i))
		}
	}
	delete(s.Meta.Sessions, id)
	s.Meta.RouteVersion = index
}

func (c Leave) apply(s *State, index uint64, _ *Reply) Refusal {
	ses, refusal := s.session(c.Session, c.Incarnation)
	if refusal != OK {
		return refusal
	}
	if !c.Done {
		ses.Leaving = true
		return OK
	}
	if len(s.Owned(c.Session)) > 0 {
		return RefusedHeld
	}
	s.endWaiting(c.Session)
	delete(s.Meta.Sessions, c.Session)
	s.recordEnded(ses)
	s.Meta.RouteVersion = index
	return OK
}

// Owned returns the sections that a session owns, in ascending order.
func (m *Meta) Owned(id terms.SessionID) []OwnedSection {
	var owned []OwnedSection
	for i := range m.Sections {
		if st := &m.Sections[i]; id != 0 && st.Owner == id {
			owned = append(owned, OwnedSection{Section: terms.Section(i), Epoch: st.Epoch})
		}
	}
	return owned
}

// Eligible reports whether a session exists and may be assigned sections.
func (m *Meta) Eligible(id terms.SessionID) bool {
	ses, ok := m.Sessions[id]
	return ok && !ses.Leaving && !m.Draining[ses.Node]
}

// maxLeaseDuration limits the lease, and thus how long a crashed AllocSvr's keys stay unavailable.
const maxLeaseDuration = 24 * time.Hour

// apply sets the duration of future leases. It never lowers LeaseMax, because leases with the old
// duration may still be active.
func (c SetLease) apply(s *State, _ uint64, rep *Reply) Refusal {
	if c.TTL <= 0 || c.TTL > maxLeaseDuration {
		rep.Detail = fmt.Sprintf("a lease of %v: the longest is %v", c.TTL, maxLeaseDuration)
		return RefusedInvalid
	}
	s.Meta.Lease = c.TTL
	if s.Meta.LeaseMax < c.TTL || s.Bugs.ForgetLongLease {
		s.Meta.LeaseMax = c.TTL
	}
	return OK
}

func (c SettleLease) apply(s *State, _ uint64, _ *Reply) Refusal {
	if c.TTL != s.Lease {
		return RefusedLease
	}
	s.LeaseMax = s.Lease
	return OK
}

const passBytes = 16

// Pass returns the credential that authenticates a session's requests. It is derived from the Set's
// secret, so a leader can verify it without any record of the session. It is nil if the Set has no
// secret.
func (g *Genesis) Pass(session terms.SessionID, node string) []byte {
	if g.Key == "" {
		return nil
	}
	return prove([]byte(g.Key), node, uint64(session))
}

// Shows reports whether the given credential is valid for the session.
func (g *Genesis) Shows(pass []byte, session terms.SessionID, node string) bool {
	return hmac.Equal(pass, g.Pass(session, node))
}

// Permit returns a credential for one section handover, which the old owner presents to the new
// owner. It is derived from the new owner's session credential, so the leader can issue it and the
// new owner can verify it.
func Permit(pass []byte, from terms.SessionID, sec terms.Section, epoch terms.Epoch) []byte {
	if len(pass) == 0 {
		return nil
	}
	return prove(pass, "", uint64(from), uint64(sec), uint64(epoch))
}

func prove(key []byte, text string, numbers ...uint64) []byte {
	mac := hmac.New(sha256.New, key)
	var b []byte
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	mac.Write(append(b, text...))
	return mac.Sum(nil)[:passBytes]
}
