package health

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// FillSummary sets the health and the totals of a Set's row in the list of Sets.
func FillSummary(s *seqpb.SetSummary, status *seqpb.SetStatus) {
	leader := false
	for _, store := range status.GetStores() {
		leader = leader || store.Role == "leader"
		if store.Role == "leader" || store.Applied > 0 {
			s.StoresUp++
		}
	}
	for _, a := range status.GetAllocs() {
		if a.State != "silent" {
			s.AllocsUp++
		}
		s.Keys += a.Keys
		s.Rate += a.Rate
	}
	s.StoredKeys, s.KeysCounted = status.GetStoredKeys(), status.GetKeysCounted()
	switch {
	case !leader:
		s.Health = "no leader"
	case s.AllocsUp == 0:
		s.Health = "no allocsvr"
	default:
		s.Health = "ok"
	}
}
