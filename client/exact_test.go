package client

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/router"
)

func TestGeneratedIDIsFreshOnlyUntilTheNextSwitch(t *testing.T) {
	exactSince := func(ms int64) *router.Table {
		return &router.Table{Spaces: []terms.Space{{ID: 1, Exact: true, SwitchedMS: ms}}}
	}
	now := time.Now().UnixMilli()
	routes := newRoutes(nil, nil, exactSince(now))
	k := &call{c: &Client{routes: routes}}
	newOp := func() *op {
		o := &op{id: terms.Key{Space: 1}, method: methodAlloc}
		k.setExact(o, true)
		return o
	}
	retry := newOp().clone()
	if got := routes.freshIDs([]*op{retry}); !slices.Equal(got, []uint32{0}) {
		t.Errorf("before another switch, the fresh positions are %v", got)
	}

	routes.hub.Replace(exactSince(now + 2)) // it was ordinary in between
	k.setExact(retry, true)
	if !retry.hasOlderID(routes.hub.Load()) {
		t.Error("the retry would not go to the key's owner")
	}
	if got := routes.freshIDs([]*op{retry, newOp()}); !slices.Equal(got, []uint32{1}) {
		t.Errorf("after two more switches, the fresh positions are %v", got)
	}
}
