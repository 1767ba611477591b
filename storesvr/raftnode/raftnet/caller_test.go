package raftnet

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
)

func TestNodeImpersonatingRaftMemberIsRejected(t *testing.T) {
	target, member, impostor := testLayer(t, "n1", "c", "s1"), testLayer(t, "n2", "c", "s1"), testLayer(t, "n2", "c", "s1")
	h := target.host.(testHost)
	h.at = map[string]string{"n2": string(member.advertised)}
	target.setHost(h)
	if _, err := impostor.Dial(target.advertised, time.Second); err == nil || !strings.Contains(err.Error(), "that call did not come from this node") {
		t.Errorf("somebody who says that he is n2: %v", err)
	}
	if _, err := testLayer(t, "n9", "c", "s1").Dial(target.advertised, time.Second); err == nil || !strings.Contains(err.Error(), "not a known member") {
		t.Errorf("a node that nobody knows: %v", err)
	}
	c, err := member.Dial(target.advertised, time.Second)
	if err != nil {
		t.Fatalf("n2 itself: %v", err)
	}
	defer c.Close()
	o, err := target.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	select {
	case c := <-target.accepted:
		t.Errorf("a second connection reached raft, of %v", c.RemoteAddr())
	case <-time.After(20 * time.Millisecond):
	}
}

func TestPeerIsRejectedWhenCertificateNamesAnotherNode(t *testing.T) {
	ca := certstest.New(t, "c")
	target := testLayerOf(t, "n1", "c", "s1", ca.Own("n1"))
	if c, err := testLayerOf(t, "n2", "c", "s1", ca.Own("n2")).Dial(target.advertised, time.Second); err != nil {
		t.Errorf("n2 itself: %v", err)
	} else {
		c.Close()
	}
	if _, err := testLayerOf(t, "n2", "c", "s1", ca.Own("n3")).Dial(target.advertised, time.Second); err == nil {
		t.Error("n3 is taken for n2")
	}
}
