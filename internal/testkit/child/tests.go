package child

import (
	"io"
	"os/exec"
	"path/filepath"
	"strings"
)

// T is the part of testing.TB that this package uses. Programs link it too, and need no package testing.
type T interface {
	Helper()
	Fatal(args ...any)
	Failed() bool
	Logf(format string, args ...any)
	Cleanup(f func())
	TempDir() string
}

// For returns a process that is killed when the test ends. A failed test shows the end of its output.
func For(t T, id string) *Process {
	p := &Process{ID: id, LogPath: filepath.Join(t.TempDir(), "log")}
	t.Cleanup(func() {
		if _ = p.Kill(); t.Failed() {
			t.Logf("the output of %s ends with:\n%s", p.ID, p.Tail(4000))
		}
	})
	return p
}

// StartFor starts a command as a process of [For].
func StartFor(t T, cmd *exec.Cmd) *Process {
	t.Helper()
	p := For(t, strings.Join(cmd.Args, " "))
	if err := p.Start(cmd); err != nil {
		t.Fatal(err)
	}
	return p
}

// Lines returns a writer for a command's standard output, which passes on each whole line.
func Lines(printed func(line string)) io.Writer { return &lineWriter{printed: printed} }

type lineWriter struct {
	printed func(string)
	begun   strings.Builder
}

func (w *lineWriter) Write(b []byte) (int, error) {
	for part := range strings.Lines(string(b)) {
		text, ends := strings.CutSuffix(part, "\n")
		if w.begun.WriteString(text); ends {
			w.printed(w.begun.String())
			w.begun.Reset()
		}
	}
	return len(b), nil
}
