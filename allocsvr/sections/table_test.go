package sections

import (
	"runtime"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestMemoryIsFreedAfterBurstOfRangeReservations(t *testing.T) {
	live := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	sections := make([]Section, 256)
	for i := range sections {
		sections[i].t = &Table{}
		sections[i].start(1)
	}
	before := live()
	for i := range sections {
		sec := &sections[i]
		storm := make([]*Reservation, 300)
		for k := range storm {
			storm[k] = &Reservation{sec: sec, key: terms.Key{Space: 1, Hi: uint64(k)}}
			sec.reservations[storm[k].key] = storm[k]
		}
		for _, e := range storm {
			sec.removeReservation(e)
		}
	}
	if after := live(); after > before+uint64(len(sections))<<11 {
		t.Errorf("%d bytes more are in use after the storm than before", after-before)
	}
	runtime.KeepAlive(sections)
}
