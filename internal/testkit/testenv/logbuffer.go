package testenv

import (
	"strings"
	"sync"
)

// LogBuffer collects the output of a logger or a process. A test can read it while that is still writing.
type LogBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns all that has been written.
func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Count returns how often text has been written.
func (b *LogBuffer) Count(text string) int { return strings.Count(b.String(), text) }
