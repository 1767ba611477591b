package main

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestClusterOfAnOlderReleaseGetsNoSpaceChange(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old := healthy()
	old.Sets[0].ClusterVersion = state.MinVersion - 1
	s := scripted(t, replies{"Status": {old}})
	for _, command := range []string{"space add trial:name", "space drop conv --force --yes"} {
		expectRun(t, s.addr, "", command, 1, "stop the whole cluster, and upgrade all nodes")
	}
	for _, q := range s.asked() {
		if _, onlyReads := q.(*seqpb.StatusRequest); !onlyReads {
			t.Errorf("seqctl sent %T", q)
		}
	}
}

func TestSpaceIsNotAddedWhileAnotherSetRunsAnOlderRelease(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old := healthy()
	old.Sets[0].Name, old.Sets[0].ClusterVersion = "old", state.MinVersion-1
	other := scripted(t, replies{"Status": {old}})
	upgraded := healthy()
	upgraded.MapVersion = 2
	list := &seqpb.SetListReply{Sets: []*seqpb.SetSummary{{Name: upgraded.Sets[0].Name}, {Name: "old", Stores: []string{other.addr}}}}
	s := scripted(t, replies{"Status": {upgraded}, "SetList": {list}})
	expectRun(t, s.addr, "", "space add trial:name", 1, "set old is at cluster version")
}
