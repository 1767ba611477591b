package frames

import (
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestFrameHeadersMatchGoldenFile(t *testing.T) {
	g := testenv.OpenGolden(t, "heads")
	g.Check("Preface", []byte(Preface))
	g.Check("Hello", []byte(Hello))
	for _, c := range []struct {
		name string
		kind Kind
	}{
		{"Cancel", Cancel}, {"Ping", Ping}, {"Taken", Taken}, {"Login", Login},
		{"Status", Status}, {"Unprocessed", Unprocessed}, {"Pong", Pong}, {"End", End},
	} {
		h, err := ParseHead(g.Check(c.name, Begin(nil, c.kind, 500, 7)))
		if err != nil || h != (Head{Kind: c.kind, Arg: 500, Number: 7}) {
			t.Errorf("%s: parsed %+v, %v", c.name, h, err)
		}
	}
}

func TestFrameEncodingsMatchGoldenFile(t *testing.T) {
	g := testenv.OpenGolden(t, "frames")
	uids, names := []uint64{42, 5000000}, []string{"si_1_2"}
	failures := []*seqpb.Failure{{Index: 1, Code: seqpb.Code_CODE_NOT_OWNER, Message: "m", OwnerAddr: "a2:7100", Epoch: 2, OwnerSet: "s2"}}
	routes := &seqpb.RouteTable{Cluster: "c"}
	for _, c := range []struct {
		name string
		kind Kind
		m    message
	}{
		{"Alloc", Alloc, &seqpb.AllocRequest{Space: "s", Uids: uids, Names: names, Counts: []uint32{1, 2}, RequestIds: [][]byte{{9}}, MapVersion: 3, SetVersion: 4, TimeoutMs: 5}},
		{"Current", Current, &seqpb.CurrentRequest{Space: "s", Uids: uids, Names: names, MapVersion: 3, SetVersion: 4, TimeoutMs: 5}},
		{"Advance", Advance, &seqpb.AdvanceRequest{Space: "s", Uids: uids, Names: names, To: []uint64{1}, IfNone: true, MapVersion: 3, SetVersion: 4, TimeoutMs: 5, Hashes: [][]byte{{9}}}},
		{"Gaps", Gaps, &seqpb.GapsRequest{Space: "s", Uid: 1, Name: "n", Uids: uids, Names: names}},
		{"GetRoutes", GetRoutes, &seqpb.RoutesRequest{Cluster: "c", Set: "s1"}},
		{"WatchRoutes", WatchRoutes, &seqpb.RoutesRequest{Cluster: "c", Set: "s1"}},
		{"WatchKeys", WatchKeys, &seqpb.WatchKeysRequest{Space: "s", Uids: uids, Names: names, IntervalMs: 5}},
		{"AllocReply", Reply, &seqpb.AllocReply{
			First: []uint64{71}, Discontinuities: []*seqpb.Discontinuity{{Index: 1, From: 59, To: 70}}, Failures: failures,
			Replayed: []uint32{1}, WindowSinceMs: 2, MapVersion: 3, SetVersion: 4, Routes: routes,
		}},
		{"AllocReply.warm", Reply, &seqpb.AllocReply{First: []uint64{71}, WindowSinceMs: 2, MapVersion: 3, SetVersion: 4}},
		{"CurrentReply", Reply, &seqpb.CurrentReply{Current: []uint64{71}, Failures: failures, MapVersion: 3, SetVersion: 4, Routes: routes}},
		{"AdvanceReply", Reply, &seqpb.AdvanceReply{Current: []uint64{71}, Raised: []uint32{1}, Failures: failures, MapVersion: 3, SetVersion: 4, Routes: routes, Before: []uint64{5}}},
		{"GapsReply", Reply, &seqpb.GapsReply{Gaps: []*seqpb.Gap{{From: 59, To: 70, Cause: "advance", Index: 1}}}},
		{"KeyValues", Reply, &seqpb.KeyValues{Index: []uint32{1}, Current: []uint64{71}, Failures: failures, Missed: 2}},
		{"RouteTable", Reply, &seqpb.RouteTable{
			Cluster: "c", ClusterId: "id", MapVersion: 3, Spaces: []*seqpb.Space{{Id: 1, Name: "user", Kind: "uid", MaxUid: 99}},
			Sets: []*seqpb.SetRoutes{{
				Name: "s1", Version: 4, Sections: 5, Ranges: []*seqpb.Range{{Space: 1, Lo: 2, Last: 99}},
				Nodes:   []*seqpb.AllocNode{{Session: 6, Id: "a1", Addr: "a1:7100", RedisAddr: "a1:7379", HttpAddr: "a1:7180"}},
				Section: []uint32{1}, Owner: []uint64{6}, Epoch: []uint64{7}, Stores: []string{"s1:7200"}, Since: 2,
			}},
		}},
	} {
		b, err := c.m.Marshal(Begin(nil, c.kind, 500, 7))
		if err != nil {
			t.Fatal(err)
		}
		Finish(b, 0)
		got := reflect.New(reflect.TypeOf(c.m).Elem()).Interface().(message)
		if err := got.Unmarshal(g.Check(c.name, b)[HeadBytes:]); err != nil || !reflect.DeepEqual(got, c.m) {
			t.Errorf("%s: parsed %+v, %v", c.name, got, err)
		}
	}
}
