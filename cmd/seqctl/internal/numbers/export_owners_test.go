package numbers

import (
	"errors"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

func TestAnExportedCounterNeedsExactlyOneOwner(t *testing.T) {
	space := terms.DefaultSpaces()[0]
	o := newOwners([]answers.Set{
		{Ranges: []string{"uid:0-20", "conv:0-100"}},
		{Ranges: []string{"uid:10-30"}},
	})
	const moving = -1
	for uid, want := range map[string]int{"9": 0, "10": moving, "20": 1, "30": moving} {
		key, err := space.Parse(uid)
		testenv.Must(t, err)
		owner, err := o.of(backup.Counter{Space: space, Key: key})
		if errors.Is(err, errKeysMoving) {
			owner, err = moving, nil
		}
		if owner != want || err != nil {
			t.Errorf("uid %s: owner %d, error %v, want %d", uid, owner, err, want)
		}
	}
}

func TestAnExportSkipsTheUnsweptCountersOfADroppedSpace(t *testing.T) {
	// The record is from a Set that has not heard of the drop, so its space lacks the flag.
	space := terms.Space{ID: 3, Name: "trial", Kind: terms.KindName}
	key, err := space.Parse("room")
	testenv.Must(t, err)
	all := make([]answers.Set, 2)
	all[1].Said.SetStatus = &seqpb.SetStatus{DroppedSpaces: []string{"trial"}}
	if owner, err := newOwners(all).of(backup.Counter{Space: space, Key: key}); owner != -1 || err != nil {
		t.Errorf("owner %d, error %v", owner, err)
	}
}
