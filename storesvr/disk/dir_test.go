package disk

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

var testIdentity = Identity{Cluster: "c", Set: "s1", Node: "n1"}

func writeForeignState(t *testing.T, dir string) {
	path := filepath.Join(dir, format.StateFile)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	s := openTest(t, dir, Options{})
	defer mustClose(t, s)
	m := testMeta()
	m.Genesis.ClusterID = "id-2"
	if err := s.Flush(t.Context(), 300, m); err != nil {
		t.Fatal(err)
	}
}

// populatedDir creates the directory of a stopped node, with a bootstrapped state, keys and a log.
func populatedDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var logs []*raft.Log
	for i := uint64(1); i <= 300; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 1, Type: raft.LogCommand,
			Data: codec.EncodeCommand(nil, state.SetDraining{Node: strings.Repeat("n", 100)})})
	}
	if err := d.Log.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
	m := testMeta()
	for i := range m.Sections {
		m.Sections[i].Epoch = 1
	}
	for i := uint64(1); i <= 300; i++ {
		d.State.Put(uid(i*100), state.Record{Floor: 1, Bound: 2, Epoch: 1})
	}
	d.State.Commit(300, m)
	if err := d.State.Flush(context.Background(), 300, m); err != nil {
		t.Fatal(err)
	}
	if err := d.SaveIdentity(func(id *Identity) { id.ClusterID, id.Joined = "id-1", true }); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestDataDirectoryPassesVerificationAndCanBeReopened(t *testing.T) {
	testenv.Slow(t)
	dir := populatedDir(t)
	rep, err := Verify(dir)
	if err != nil {
		t.Fatal(err)
	}
	if rep.Keys != 300 || rep.Applied != 300 || rep.LogFirst != 1 || rep.LogLast != 300 {
		t.Fatalf("%+v", rep)
	}
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if id := d.Identity(); !id.Joined || id.ClusterID != "id-1" {
		t.Fatalf("%+v", id)
	}
	if _, err := Verify(dir); !errors.As(err, new(*format.InUseError)) {
		t.Fatalf("verify of a running node's directory: %v", err)
	}
	if _, err := OpenDir(dir, testIdentity, Options{}); !errors.As(err, new(*format.InUseError)) {
		t.Fatalf("second open: %v", err)
	}
}

func TestOpenDirRemovesPartialFilesAfterCrash(t *testing.T) {
	dir := populatedDir(t)
	half := filepath.Join(dir, "snapshots", "2-300-1.tmp")
	whole := filepath.Join(dir, "snapshots", "2-200-1")
	restore := filepath.Join(dir, format.StateFile+".restore")
	for _, d := range []string{half, whole} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range []string{restore, filepath.Join(half, "state.bin")} {
		if err := os.WriteFile(f, []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, f := range []string{half, restore} {
		if _, err := os.Stat(f); !os.IsNotExist(err) {
			t.Errorf("%s is still there: %v", f, err)
		}
	}
	if _, err := os.Stat(whole); err != nil {
		t.Error(err)
	}
}

func TestOpenDirRejectsForeignIncompleteOrCorruptDirectory(t *testing.T) {
	testenv.Slow(t)
	edit := func(name string, f func([]byte) []byte) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			p := filepath.Join(dir, name)
			b, err := os.ReadFile(p)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(p, f(b), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	remove := func(name string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	empty := func([]byte) []byte { return nil }
	half := func(b []byte) []byte { return b[:len(b)/2] }
	cut := func(b []byte) []byte { return b[:4*4096] }
	zeroPages := func(b []byte) []byte { // zeroes every page except the two header pages
		clear(b[2*4096:])
		return b
	}
	noise := func(b []byte) []byte {
		for i := range b {
			b[i] = byte(i * 31)
		}
		return b
	}
	replace := func(old, new string) func([]byte) []byte {
		return func(b []byte) []byte { return bytes.ReplaceAll(b, []byte(old), []byte(new)) }
	}
	other := func(f func(*Identity)) Identity { id := testIdentity; f(&id); return id }
	keep := func(*testing.T, string) {}
	for name, c := range map[string]struct {
		spoil func(*testing.T, string)
		want  Identity
		as    any
		says  string
	}{
		"another cluster":    {keep, other(func(i *Identity) { i.Cluster = "x" }), new(*format.RefusedError), `cluster is "c", want "x"`},
		"another set":        {keep, other(func(i *Identity) { i.Set = "x" }), new(*format.RefusedError), `set is "s1"`},
		"another node":       {keep, other(func(i *Identity) { i.Node = "x" }), new(*format.RefusedError), `node is "n1"`},
		"another cluster id": {keep, other(func(i *Identity) { i.ClusterID = "x" }), new(*format.RefusedError), `cluster id is "id-1"`},
		"newer format":       {edit(format.IdentityFile, replace(`"format": 4`, `"format": 6, "more": 1`)), testIdentity, new(*format.RefusedError), `format is "6", want "5"`},
		"identity torn":      {edit(format.IdentityFile, half), testIdentity, new(*format.CorruptError), "not an identity"},
		"identity gone":      {remove(format.IdentityFile), testIdentity, new(*format.MissingError), "state.db is there"},
		"state gone":         {remove(format.StateFile), testIdentity, new(*format.MissingError), "run before"},
		"log gone":           {remove(format.RaftFile), testIdentity, new(*format.MissingError), "run before"},
		"state empty":        {edit(format.StateFile, empty), testIdentity, new(*format.CorruptError), "it is empty"},
		"log empty":          {edit(format.RaftFile, empty), testIdentity, new(*format.CorruptError), "it is empty"},
		"state cut":          {edit(format.StateFile, cut), testIdentity, new(*format.CorruptError), "cut short"},
		"log cut":            {edit(format.RaftFile, cut), testIdentity, new(*format.CorruptError), "cut short"},
		"state noise":        {edit(format.StateFile, noise), testIdentity, new(*format.CorruptError), "header"},
		"log noise":          {edit(format.RaftFile, noise), testIdentity, new(*format.CorruptError), "header"},
		"state pages zeroed": {edit(format.StateFile, zeroPages), testIdentity, new(*format.CorruptError), format.StateFile},
		"log pages zeroed":   {edit(format.RaftFile, zeroPages), testIdentity, new(*format.CorruptError), format.RaftFile},
		"state edited":       {edit(format.StateFile, replace("id-1", "id-2")), testIdentity, new(*format.CorruptError), "meta"},
		"identity edited":    {edit(format.IdentityFile, replace("id-1", "id-2")), testIdentity, new(*format.CorruptError), "checksum"},
		"state of another":   {writeForeignState, testIdentity, new(*format.RefusedError), "cluster id"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := populatedDir(t)
			c.spoil(t, dir)
			before := sizes(t, dir)
			d, err := OpenDir(dir, c.want, Options{})
			if err == nil {
				d.Close()
				t.Fatal("opened")
			}
			if !errors.As(err, c.as) || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), dir) {
				t.Fatalf("got %T %v\nwant %T saying %q", err, err, c.as, c.says)
			}
			if _, verr := Verify(dir); errors.As(err, new(*format.CorruptError)) && verr == nil {
				t.Error("it verifies all the same")
			}
			if after := sizes(t, dir); after != before {
				t.Fatalf("the refusal changed the directory: %s → %s", before, after)
			}
		})
	}
}

func sizes(t *testing.T, dir string) string {
	es, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, e := range es {
		fi, err := e.Info()
		if err != nil {
			t.Fatal(err)
		}
		b.WriteString(e.Name() + ":" + fi.Mode().String() + ":" + string(rune(fi.Size())) + " ")
	}
	return b.String()
}

func TestOpenDirCompletesInterruptedInitialization(t *testing.T) {
	dir := t.TempDir()
	if err := (Identity{Format: FormatVersion, Cluster: "c", Set: "s1", Node: "n1"}).Save(dir); err != nil {
		t.Fatal(err)
	}
	l, err := raftlog.Open(dir, true)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if !d.Identity().Formatted || d.Identity().Joined {
		t.Fatalf("%+v", d.Identity())
	}
}

func flip(t *testing.T, path string, pattern []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	i, n := 0, 0
	for {
		at := bytes.Index(b[i:], pattern)
		if at < 0 {
			break
		}
		i += at + len(pattern)
		b[i-1] ^= 0x10
		n++
	}
	if n == 0 {
		t.Fatal("pattern not found")
	}
	writeInto(t, path, b)
}

// writeInto overwrites a file in place, so that a process that has the file open sees the change.
func writeInto(t *testing.T, path string, b []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(b, 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}
