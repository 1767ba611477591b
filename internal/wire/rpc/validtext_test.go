package rpc

import (
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestValidTextSparesTheOriginalAndBytesAndRedisPatterns(t *testing.T) {
	type reply struct {
		Events  []*seqpb.Event
		Names   []string
		Labels  map[string]string
		Data    []byte
		Cutover *seqpb.Cutover
	}
	with := func(text string) *reply {
		return &reply{
			Events: []*seqpb.Event{{Number: 7, About: text}}, Names: []string{text}, Labels: map[string]string{text: text},
			Data: []byte{0xff}, Cutover: &seqpb.Cutover{Pattern: "\xff*"},
		}
	}
	original := with("群\xff")
	got := withValidText(reflect.ValueOf(original)).Interface()
	if !reflect.DeepEqual(got, with("群\uFFFD")) || !reflect.DeepEqual(original, with("群\xff")) {
		t.Errorf("got %+v, and the original is now %+v", got, original)
	}
}
