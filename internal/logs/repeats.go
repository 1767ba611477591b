// Package logs adapts zap to Raft, and folds repeated messages.
//
// A warning or error that repeats is logged once, and then counted.
// The count appears in a copy of the latest occurrence, as the field "repeated": after a minute, then at
// doubling intervals up to an hour, and when the repetition has ended. A message that has been absent
// for a minute or two is new again.
package logs

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	tick        = time.Minute
	intervalMax = time.Hour
	// messagesMax limits the messages that are being counted. Others are logged each time.
	messagesMax = 1024
	// raftLogger is the name of the Raft library's logger.
	raftLogger = "raft"
)

// FoldRepeats returns a core that writes to inner.
func FoldRepeats(inner zapcore.Core) zapcore.Core {
	return &core{Core: inner, counts: &counts{of: map[string]*repetition{}}}
}

type core struct {
	zapcore.Core
	// context identifies the fields that With has added.
	context string
	counts  *counts
}

type counts struct {
	mu sync.Mutex
	of map[string]*repetition
}

// repetition is a message that has been logged.
type repetition struct {
	to     zapcore.Core
	entry  zapcore.Entry
	fields []zapcore.Field
	// unreported counts the occurrences since the last line, and recent says whether one came in this tick.
	unreported       int
	recent           bool
	waited, interval time.Duration
}

func (c *core) With(fields []zapcore.Field) zapcore.Core {
	return &core{Core: c.Core.With(fields), context: c.context + identify(fields, true), counts: c.counts}
}

func (c *core) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if (e.Level == zapcore.WarnLevel || e.Level == zapcore.ErrorLevel) && c.Enabled(e.Level) {
		return checked.AddCore(e, c)
	}
	return c.Core.Check(e, checked)
}

func (c *core) Write(e zapcore.Entry, fields []zapcore.Field) error {
	// Our numbers name something, such as a session. Raft's are terms and indexes, which grow by themselves.
	key := e.Message + c.context + identify(fields, e.LoggerName != raftLogger)
	if c.counts.repeats(key, c.Core, e, fields) {
		return nil
	}
	return c.Core.Write(e, fields)
}

// Sync reports all counts, because the process may be about to exit.
func (c *core) Sync() error {
	c.counts.mu.Lock()
	var due []repetition
	for _, r := range c.counts.of {
		due = append(due, *r)
		r.unreported = 0
	}
	c.counts.mu.Unlock()
	for _, r := range due {
		r.report()
	}
	return c.Core.Sync()
}

// identify returns what tells two messages of the same text apart. It leaves out measured times, and the
// digits of errors, which hold ephemeral ports.
func identify(fields []zapcore.Field, numbers bool) string {
	values := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		switch f.Type {
		case zapcore.DurationType, zapcore.TimeType, zapcore.TimeFullType:
		case zapcore.ErrorType:
			values.AddString(f.Key, strings.Join(strings.FieldsFunc(fmt.Sprint(f.Interface), unicode.IsDigit), ""))
		case zapcore.Int64Type, zapcore.Uint64Type:
			if numbers {
				f.AddTo(values)
			}
		default:
			f.AddTo(values)
		}
	}
	return fmt.Sprint(values.Fields)
}

// repeats counts an occurrence, and reports whether the message has been logged already.
func (c *counts) repeats(key string, to zapcore.Core, e zapcore.Entry, fields []zapcore.Field) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.of[key]; r != nil {
		r.to, r.entry, r.fields, r.recent = to, e, slices.Clone(fields), true
		r.unreported++
		return true
	}
	if len(c.of) < messagesMax {
		c.of[key] = &repetition{interval: tick}
		time.AfterFunc(tick, func() { c.review(key) })
	}
	return false
}

// review runs once per tick for each message.
func (c *counts) review(key string) {
	c.mu.Lock()
	r := c.of[key]
	var due repetition
	if r.waited += tick; !r.recent || r.waited >= r.interval {
		due = *r
		r.unreported, r.waited, r.interval = 0, 0, min(2*r.interval, intervalMax)
	}
	if r.recent {
		r.recent = false
		time.AfterFunc(tick, func() { c.review(key) })
	} else {
		delete(c.of, key)
	}
	c.mu.Unlock()
	due.report()
}

func (r repetition) report() {
	if r.unreported > 0 {
		_ = r.to.Write(r.entry, append(slices.Clip(r.fields), zap.Int("repeated", r.unreported))) // Nowhere is left to report to.
	}
}
