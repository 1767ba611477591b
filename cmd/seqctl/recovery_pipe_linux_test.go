package main

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Scripts check an encrypted or compressed backup with seqctl verify <(COMMAND).
func TestVerifyReadsAPipe(t *testing.T) {
	pipe := func(content []byte) string {
		r, w, err := os.Pipe()
		testenv.Must(t, err)
		t.Cleanup(func() { r.Close() })
		defer w.Close()
		_, err = w.Write(content)
		testenv.Must(t, err)
		return fmt.Sprintf("/dev/fd/%d", r.Fd())
	}
	whole := backuptest.New("prod", "a").Backup(time.Now())
	expectRun(t, "127.0.0.1:1", "", "verify "+pipe(whole), 0, "good")
	expectRun(t, "127.0.0.1:1", "", "verify "+pipe(whole[:len(whole)-1]), 1, "not a whole backup")
	expectRun(t, "127.0.0.1:1", "", "restore "+pipe(whole), 1, "save it to a file")
}
