package client

import (
	"testing"

	"github.com/seqsvr/seqsvr/router"
)

func TestEachAddressVotesOnceForAnotherCluster(t *testing.T) {
	r := &routes{opts: &options{}, servers: []string{"a:1", "b:1"}, hub: router.NewHub(&router.Table{ClusterID: "own"})}
	other := &router.Table{ClusterID: "other"}
	a, b := &foreignError{addr: "a:1", table: other}, &foreignError{addr: "b:1", table: other}
	if got := r.successor([]*foreignError{a, a}); got != nil {
		t.Errorf("two replies from one of two addresses switched the client to %q", got.ClusterID)
	}
	if got := r.successor([]*foreignError{a, a, b}); got != other {
		t.Errorf("replies from both addresses gave %v, want the other cluster", got)
	}
}
