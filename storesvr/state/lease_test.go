package state_test

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

// leaseExceedsMax simulates random changes of the lease duration, and reports whether any
// outstanding lease was ever longer than Meta.LeaseMax.
func leaseExceedsMax(seed uint64, bugs Bugs) bool {
	r := testenv.Rand(seed, 5)
	s := New(NewMapKeys())
	s.Apply(1, sampleCommands()[0])
	s.Bugs = bugs
	holders := make([]time.Duration, 3)
	for range 40 {
		switch r.IntN(3) {
		case 0:
			s.Apply(2, SetLease{TTL: time.Duration(1+r.IntN(5)) * time.Second})
		case 1:
			holders[r.IntN(len(holders))] = s.Meta.Lease
		default:
			if holders[0] == holders[1] && holders[1] == holders[2] {
				s.Apply(2, SettleLease{TTL: holders[0]})
			}
		}
		for _, ttl := range holders {
			if ttl > s.Meta.LeaseMax {
				return true
			}
		}
	}
	return false
}

func TestNoActiveLeaseExceedsRecordedMaximumDuration(t *testing.T) {
	missed := true
	for seed := range uint64(1000) {
		if leaseExceedsMax(seed, Bugs{}) {
			t.Fatalf("seed %d: a lease is out that the leader does not count with", seed)
		}
		missed = missed && !leaseExceedsMax(seed, Bugs{ForgetLongLease: true})
	}
	if missed {
		t.Error("a state that forgets longer leases did as well")
	}
}
