package testenv

import (
	"sync"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

// This file gives tests a logger that goroutines may outlive, and a buffer for output.

// Logger returns a logger that writes to the test's log, and discards what comes after the test.
// Closing Raft's transport does not wait for its connections, which log as they end, and a write to
// a finished test is a data race.
func Logger(t testing.TB, opts ...zaptest.LoggerOption) *zap.Logger {
	w := &untilEnd{TB: t}
	t.Cleanup(w.end)
	return zaptest.NewLogger(w, opts...)
}

type untilEnd struct {
	testing.TB
	mu    sync.Mutex
	ended bool
}

func (w *untilEnd) Logf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended {
		w.TB.Logf(format, args...)
	}
}

func (w *untilEnd) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
}
