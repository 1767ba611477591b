package httpapi

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestMergeSumsSamplesOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		record := func(protocol string, bucket int) *TrafficRecorder {
			s := dispatch.Series{Protocol: protocol}
			var work Work
			r := RecordTraffic(func() []dispatch.Series {
				s.Codes[seqpb.Code_CODE_OK] += 90
				s.Codes[seqpb.Code_CODE_BUSY] += 10
				s.Buckets[bucket] += 100
				return []dispatch.Series{s}
			}, func() Work {
				work.Numbers += 1000
				work.StoreWrites += 5
				return work
			})
			t.Cleanup(r.Close)
			return r
		}
		a := record("frames", 0)
		time.Sleep(time.Second)
		b := record("http", 9) // the latency bucket from 5 to 10 ms
		time.Sleep(2 * Retention)
		points := mergeTraffic(append(a.Samples(), b.Samples()...), time.Now())
		if len(points) != 60 || len(a.Samples()) != 60 {
			t.Fatalf("%d points from %d samples", len(points), len(a.Samples()))
		}
		for _, p := range points {
			if p.Requests != 40 || p.Errors != 2 || p.P99MS != 9.9 || p.Numbers != 400 || p.StoreWrites != 2 {
				t.Fatalf("%+v", p)
			}
		}
	})
}

func TestNewSessionDoesNotCountAsWork(t *testing.T) {
	r := &TrafficRecorder{}
	for _, work := range []Work{{1000, 1}, {10, 2}, {30, 3}} {
		r.add(time.Time{}, counts{Work: work})
	}
	if s := r.Samples(); s[1].Numbers != 0 || s[1].StoreWrites != 0 || s[2].Numbers != 20 || s[2].StoreWrites != 1 {
		t.Errorf("%+v, then %+v", s[1], s[2])
	}
}
