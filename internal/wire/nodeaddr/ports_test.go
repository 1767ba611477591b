package nodeaddr

import (
	"testing"
)

func TestEachProcessGetsItsOwnPortRange(t *testing.T) {
	taken := map[int]bool{}
	for range 5 {
		b, err := takeBlock()
		if err != nil {
			t.Fatal(err)
		}
		defer b.holder.Close()
		for range 3 * blockPorts {
			if p := b.next(); p <= b.first || p >= b.first+blockPorts {
				t.Fatalf("port %d of the block from %d", p, b.first)
			}
		}
		if taken[b.first] {
			t.Fatalf("the block from %d was claimed twice", b.first)
		}
		taken[b.first] = true
	}
}
