package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestStatusListsLostQuorumAsFirstProblem(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for sets := 1; sets <= 2; sets++ {
		t.Run(fmt.Sprint(sets, " Sets"), func(t *testing.T) {
			t.Parallel()
			c := cluster.StartFor(t, cluster.Options{Sets: sets, Stores: 3, Allocs: 1})
			server := c.Endpoints().RPC
			if code, _, errs := ctl(server, "space", "add", "inbox:name"); code != 0 {
				t.Fatal(errs)
			}
			c.Store(1).Kill()
			c.Store(2).Kill()
			// The surviving store takes a moment to notice that it has lost the quorum.
			for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(50 * time.Millisecond) {
				_, out, errs := ctl(server, "status")
				_, problems, _ := strings.Cut(out, "\n")
				if strings.HasPrefix(problems, "! Set s1 has no quorum") && strings.Contains(problems, "The directory Set does not answer") == (sets > 1) {
					return
				}
				if time.Now().After(deadline) {
					t.Fatal(out, errs)
				}
			}
		})
	}
}
