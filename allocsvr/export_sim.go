package allocsvr

import "github.com/seqsvr/seqsvr/internal/terms"

// MayIssue reports whether this node could issue a number for the key right now without contacting
// the stores. The simulator uses it to check that this is never true on two nodes at once. The
// serving path does its own checks.
func (s *Server) MayIssue(k terms.Key) bool {
	sv := s.serving.Load()
	return sv != nil && s.session.Alive() && sv.MayIssue(k)
}
