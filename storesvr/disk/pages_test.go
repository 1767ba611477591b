package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Undetected, each of these corruptions would make bbolt overwrite live pages, serve a stale page,
// loop forever, or lose the last transaction.
func TestOpenDirRejectsCorruptPageStructure(t *testing.T) {
	s := newDirFixture(t)
	size := 4096
	good := append(bytes.Clone(s.files[format.StateFile]), make([]byte, size)...) // restore trailing zeros that the fixture trimmed from the last page
	e := binary.NativeEndian
	pageAt := func(b []byte, id uint64) []byte { return b[int(id)*size:] }
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(good); err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(s.sizes[format.StateFile]); err != nil {
		t.Fatal(err)
	}
	h, err := format.ReadHeaders(f.Name(), f)
	if err != nil {
		t.Fatal(err)
	}
	free := pageAt(good, h.Free)
	freed := e.Uint64(free[format.BoltPageHeader:])
	var branch uint64
	for id := uint64(2); id < h.Pages && branch == 0; id++ {
		inUse := true
		for i := range int(e.Uint16(free[10:])) {
			inUse = inUse && e.Uint64(free[format.BoltPageHeader+8*i:]) != id
		}
		if g := format.ParsePage(pageAt(good, id)); inUse && g.Id == id && g.Kind == format.BranchPage {
			branch = id
		}
	}
	if branch == 0 || freed == 0 {
		t.Fatalf("branch %d, free %d", branch, freed)
	}
	child := format.BoltPageHeader + 8 // offset of a branch page's first child pointer
	for name, c := range map[string]struct {
		spoil func(b []byte)
		says  string
	}{
		"a page in use counts as free":   {func(b []byte) { e.PutUint64(pageAt(b, h.Free)[format.BoltPageHeader:], branch) }, "in use twice"},
		"a branch leads to a free page":  {func(b []byte) { e.PutUint64(pageAt(b, branch)[child:], freed) }, "in use twice"},
		"a branch leads to itself":       {func(b []byte) { e.PutUint64(pageAt(b, branch)[child:], branch) }, "in use twice"},
		"a branch leads out of the file": {func(b []byte) { e.PutUint64(pageAt(b, branch)[child:], h.Pages) }, "outside the file"},
		"an entry is left out":           {func(b []byte) { p := pageAt(b, h.Root); e.PutUint16(p[10:], e.Uint16(p[10:])-1) }, format.StateFile},
		"the newer header is damaged":    {func(b []byte) { pageAt(b, h.Txid%2)[format.BoltPageHeader+16] ^= 1 }, "header page is damaged"},
		"the older header is damaged":    {func(b []byte) { pageAt(b, 1-h.Txid%2)[format.BoltPageHeader+16] ^= 1 }, "header page is damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			bad := append([]byte(nil), good...)
			c.spoil(bad)
			dir := t.TempDir()
			s.write(t, dir, format.StateFile, bad)
			d, err := OpenDir(dir, testIdentity, Options{})
			if err == nil {
				d.Close()
			}
			if !errors.As(err, new(*format.CorruptError)) || !strings.Contains(err.Error(), c.says) {
				t.Fatalf("opened: %v", err)
			}
		})
	}
}
