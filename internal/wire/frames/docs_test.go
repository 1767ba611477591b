package frames

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The example in PROTOCOL.md must match the actual bytes on the wire.
func TestDocumentedExampleMatchesWireFormat(t *testing.T) {
	page, err := os.ReadFile("PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```\n")
	example, _, _ = strings.Cut(example, "```")
	body, _ := (&seqpb.AllocRequest{Space: "uid", Uids: []uint64{42}}).Marshal(nil)
	request := frameOf(Alloc, 0, 1, body)
	reply, err := (&seqpb.AllocReply{First: []uint64{58}}).Marshal(nil)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(example), "\n")
	want := []struct {
		from string
		b    []byte
	}{{"> ", []byte(Preface)}, {"< ", []byte(Hello)}, {"> ", request}, {"< ", frameOf(Reply, 0, 1, reply)}}
	if len(lines) != len(want) {
		t.Fatalf("the example has %d lines, want %d", len(lines), len(want))
	}
	for i, w := range want {
		text, ok := strings.CutPrefix(lines[i], w.from)
		got, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
		if !ok || err != nil || !bytes.Equal(got, w.b) {
			t.Errorf("line %d is %q, want %s% x", i+1, lines[i], w.from, w.b)
		}
	}
}
