package client

import (
	"errors"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// Operation structs are reused. For speed, op.init clears only the fields that may have been
// written, and it must not miss any.
func TestReusedOperationKeepsNoStateFromPreviousCall(t *testing.T) {
	table := &router.Table{Spaces: terms.DefaultSpaces()}
	trouble := history{
		hint: hint{owner: "a"}, redirects: 1, waits: 1, denied: 1, maybeAllocated: true,
		code: seqpb.Code_CODE_BUSY, cause: errors.New("busy"), due: time.Now(), moved: time.Now(),
	}
	for name, used := range map[string]struct {
		reply   reply
		history history
	}{
		"after a number":   {reply: reply{value: 7}},
		"after a replay":   {reply: reply{value: 7, replayed: true, dedupSince: 9}},
		"after a gap":      {reply: reply{value: 7, gap: &Hole{1, 6}}, history: history{maybeAllocated: true}},
		"after a redirect": {reply: reply{value: 7}, history: history{hint: hint{set: "s2", epoch: 3}}},
		"after a failure": {
			reply:   reply{code: seqpb.Code_CODE_BUSY, cause: errors.New("busy"), hint: hint{owner: "a"}, value: 7, gap: &Hole{1, 6}},
			history: trouble,
		},
	} {
		o := &op{reply: used.reply, node: &node{}, set: "s1", epoch: 2, history: used.history}
		if err := o.init(table, &call{c: &Client{routes: newRoutes(nil, nil, table)}}, methodAlloc, 0, &Request{Key: UID(1), N: 1}); err != nil {
			t.Fatal(err)
		}
		if o.reply != (reply{}) || o.attempt != (attempt{}) {
			t.Errorf("%s: %+v %+v", name, o.reply, o.attempt)
		}
	}
}
