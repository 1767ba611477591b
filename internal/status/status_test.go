package status

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestParseGapsAcceptsValidAndRejectsMalformedLists(t *testing.T) {
	want := []Gap{{From: 58, To: 10000, Cause: "machine loss"}, {From: 20001, To: 20001}}
	got, err := ParseGaps([]*seqpb.Gap{{From: 58, To: 10000, Cause: "machine loss"}, {From: 20001, To: 20001}})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, %v", got, err)
	}
	for name, bad := range map[string][]*seqpb.Gap{
		"nil":        {nil},
		"reversed":   {{From: 5, To: 4}},
		"from 0":     {{From: 0, To: 4}},
		"past int64": {{From: 1, To: 1 << 63}},
		"unsorted":   {{From: 5, To: 6}, {From: 1, To: 2}},
		"overlap":    {{From: 5, To: 6}, {From: 6, To: 7}},
		"too many":   make([]*seqpb.Gap, gapsMax+1),
	} {
		if _, err := ParseGaps(bad); err == nil || CodeOf(err) != seqpb.Code_CODE_INVALID_ARGUMENT {
			t.Errorf("%s: got %v, want InvalidArgument", name, err)
		}
	}
}

func TestStatusCodeIsExtractedFromError(t *testing.T) {
	for _, c := range []struct {
		err  error
		want seqpb.Code
	}{
		{errors.New("connection reset"), seqpb.Code_CODE_UNKNOWN_RESULT},
		{&NotSent{Err: errors.New("refused")}, seqpb.Code_CODE_UNAVAILABLE},
		{fmt.Errorf("calling: %w", Refusef(seqpb.Code_CODE_BUSY, "queue of %d is full", 5)), seqpb.Code_CODE_BUSY},
	} {
		if got := CodeOf(c.err); got != c.want {
			t.Errorf("%v: %v, want %v", c.err, got, c.want)
		}
	}
	if s := CodeText(seqpb.Code_CODE_NOT_OWNER); s != "not owner" {
		t.Errorf("%q", s)
	}
}
