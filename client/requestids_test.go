package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestCopiesOfAProcessShareNoRequestID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var original requestIDs
		first := original.next()
		for _, pause := range []time.Duration{time.Millisecond, runPause} {
			time.Sleep(pause)
			seen := map[[16]byte]bool{first: true}
			for range 3 {
				restored := requestIDs{idRun: original.idRun}
				for range 100 {
					id := restored.next()
					if seen[id] || !terms.Salted(&id) || terms.SameRun(id, first) != (pause < runPause) {
						t.Fatalf("%v after %x: %x, repeated: %v", pause, first, id, seen[id])
					}
					seen[id] = true
				}
			}
		}
	})
}

func TestRunOfRequestIDsEndsWhenItIsFullOrRefused(t *testing.T) {
	var g requestIDs
	first := g.next()
	for range 1<<16 - 1 {
		g.next()
	}
	second := g.next()
	if g.expired(first); terms.SameRun(first, second) || !terms.SameRun(second, g.next()) {
		t.Error("a full run went on, or its refusal ended the next one")
	}
	if g.expired(second); terms.SameRun(second, g.next()) {
		t.Error("a refused run went on")
	}
}
