package allocsvr

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestNonBlockingCallsAnswerOnlyKeysInMemory(t *testing.T) {
	s := warmServer(t, 1)
	asks := []issue.Ask{{Key: uid(0), N: 2}, {Key: uid(7), N: 1}, {Key: uid(0), N: 1}, {Key: uid(0), N: 0}, {Key: uid(7), N: 5}}
	issuer := s.Local().admit(asks).issuer
	if cold := issuer.AllocReady(asks); !slices.Equal(cold, []int{1, 4}) {
		t.Errorf("%v would wait", cold)
	}
	for i, want := range []terms.Seq{2, 0, 4, 0, 0} {
		if a := asks[i]; a.First != want || (a.Err != nil) != (a.N == 0) {
			t.Errorf("ask %d: %+v", i, a)
		}
	}
	late := []issue.Ask{asks[1], asks[4]}
	s.Local().AllocEach(context.Background(), late, time.Second)
	if late[0].First != 1 || late[1].First != 2 || late[0].Err != nil || late[1].Err != nil {
		t.Errorf("in the end: %+v", late)
	}
	reads := []issue.Read{{Key: uid(0)}, {Key: uid(8)}, {Key: uid(7)}}
	if cold := issuer.ReadReady(reads); !slices.Equal(cold, []int{1}) || reads[0].Value != 4 || reads[2].Value != 6 {
		t.Errorf("%v would wait: %+v", cold, reads)
	}
}

// A key that appears several times in a request gets its numbers in request order, however many
// keys have to wait.
func TestRepeatedNewKeysGetNumbersInRequestOrder(t *testing.T) {
	s := warmServer(t, 1)
	const keys = 200
	var asks []issue.Ask
	for range 3 {
		for k := range keys {
			asks = append(asks, issue.Ask{Key: uid(uint64(1000 + k)), N: 1})
		}
	}
	if n := len(s.Local().admit(asks).issuer.AllocReady(asks)); n != len(asks) {
		t.Fatalf("%d of %d would wait", n, len(asks))
	}
	s.Local().AllocEach(context.Background(), asks, 5*time.Second)
	for i := range asks {
		if want := terms.Seq(i/keys + 1); asks[i].Err != nil || asks[i].First != want {
			t.Fatalf("ask %d: %+v, want %d", i, asks[i], want)
		}
	}
}

func TestNonBlockingCallsDoNotAllocateMemory(t *testing.T) {
	if testenv.Race {
		t.Skip("the race detector has pools forget what they were given")
	}
	s := warmServer(t, 64)
	asks, reads := make([]issue.Ask, 64), make([]issue.Read, 64)
	for i := range asks {
		asks[i], reads[i] = issue.Ask{Key: uid(uint64(i)), N: 1}, issue.Read{Key: uid(uint64(i))}
	}
	if n := testing.AllocsPerRun(1000, func() {
		if len(s.Local().admit(asks).issuer.AllocReady(asks)) != 0 || len(s.serving.Load().issuer.ReadReady(reads)) != 0 {
			t.Fatal("not ready")
		}
	}); n != 0 {
		t.Fatalf("%v allocations a call", n)
	}
}
