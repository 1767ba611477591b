package nodeaddr

import (
	"net"
	"os/exec"
	"sync"
	"testing"
)

func TestFreePortIsNotHeldByAStartingProcess(t *testing.T) {
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 2 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 1000 {
		addrs, err := FreePorts(1)
		if err != nil {
			t.Fatal(err)
		}
		ln, err := net.Listen("tcp", addrs[0])
		if err != nil {
			t.Fatal(err)
		}
		ln.Close()
	}
}
