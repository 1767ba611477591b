package arena

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// The format must stay stable, because an upgraded binary reuses the arena of the previous version.
func TestArenaFormatMatchesGoldenFiles(t *testing.T) {
	g := testenv.OpenGolden(t, "arena")
	want := body{
		cluster: "c", node: "a1", bootID: "boot", clusterID: "id", bootstrapID: "bootstrap",
		session: 7, sections: 16, spaces: terms.DefaultSpaces(), pass: "secret",
	}
	r := region.NewHeap("golden", 1<<30)
	if err := r.Grow(frontBytesFor(pageBytes, want.sections)); err != nil {
		t.Fatal(err)
	}
	writeHeader(r, pageBytes, want.encode(), 3)
	var written []byte
	for i := range pageWords {
		written = binary.LittleEndian.AppendUint64(written, r.Words(0, pageBytes)[i].Load())
	}
	g.Check("header-3", bytes.TrimRight(written, "\x00"))
	if h, err := readHeader(r); err != nil || !reflect.DeepEqual(h.body, want) || h.incarnation != 3 {
		t.Errorf("read %+v, %v", h, err)
	}

	words := func(values ...uint64) (b []byte) {
		for _, v := range values {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
		return b
	}
	salt := saltOf(terms.Key{Space: 2, Hi: 3, Lo: 4})
	g.Check("cell", words(seal(57, false, salt), seal(57, true, salt), sealPending(57, salt), sealMax(10000)))
	g.Check("gap", words(sealGap(57, salt)))
	g.Check("hash", words(hashOf(terms.Key{Hi: 3}), hashOf(terms.Key{Hi: 3, Lo: 4})))
	g.Check("slot", words(dirEntry{kind: kindUIDs, space: 2, no: 3}.word(4)))
	g.Check("sizes", words(pageBytes, extentBytes, intentBytes, sectionWords, cellWords, nameEntryWords, dirEntryWords))
}
