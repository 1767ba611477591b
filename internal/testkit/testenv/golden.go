package testenv

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// This file pins stored and transmitted encodings in tests.
//
// A golden file has one "name hex" line per encoding. Running a test with
// SEQ_GOLDEN=add appends missing lines. Existing lines are never rewritten:
// released binaries have stored those bytes.

// Golden is a golden file, which holds the expected bytes of named encodings.
type Golden struct {
	t         testing.TB
	path      string
	unchecked map[string][]byte
}

// OpenGolden reads testdata/NAME.golden. The test fails unless it calls Check for every line.
func OpenGolden(t testing.TB, name string) *Golden {
	t.Helper()
	f := &Golden{t: t, path: filepath.Join("testdata", name+".golden"), unchecked: map[string][]byte{}}
	text, err := os.ReadFile(f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if f.unchecked[key], err = hex.DecodeString(value); err != nil {
			t.Fatalf("%s: %s: %v", f.path, key, err)
		}
	}
	t.Cleanup(func() {
		for key := range f.unchecked {
			t.Errorf("%s: %s is pinned but no longer checked", f.path, key)
		}
	})
	return f
}

// Check fails the test if got differs from the golden file's entry for name. It returns the bytes
// of that entry.
func (f *Golden) Check(name string, got []byte) []byte {
	f.t.Helper()
	want, pinned := f.unchecked[name]
	delete(f.unchecked, name)
	switch {
	case !pinned && os.Getenv("SEQ_GOLDEN") == "add":
		Must(f.t, f.add(name, got))
		return got
	case !pinned:
		f.t.Errorf("%s: %s is not pinned: run the test with SEQ_GOLDEN=add", f.path, name)
		return got
	case !bytes.Equal(got, want):
		f.t.Errorf("%s: the encoding of %s changed; see docs/develop/storage-formats.md\n got %x\nwant %x", f.path, name, got, want)
	}
	return want
}

func (f *Golden) add(name string, b []byte) error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o755); err != nil {
		return err
	}
	out, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%s %x\n", name, b)
	return errors.Join(err, out.Close())
}
