package disk

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestStoreCommitsAndReadsWithoutFreeDescriptors(t *testing.T) {
	dir := t.TempDir()
	s, want := openTest(t, dir, Options{}), state.NewMapKeys()
	scatter(testenv.Rand(1, 1), s, want)

	var was syscall.Rlimit
	testenv.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
	testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: was.Max}))
	defer func() { testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was)) }()
	if _, err := os.Open(dir); !errors.Is(err, syscall.EMFILE) {
		t.Fatalf("a file still opens: %v", err)
	}

	stale := s.free.Load()
	testenv.Must(t, s.update(func(*format.Tx) error { return nil }))
	s.free.Store(stale) // as for a reader that overtakes the flusher
	s.last.invalidate(false)
	checkContents(t, s, want)
}
