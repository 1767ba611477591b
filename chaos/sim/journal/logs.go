package journal

import (
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Logger returns a logger that adds a process's log lines to the event buffer r, so that a dump
// shows them in order with the network messages.
func Logger(r *Ring, host string) *zap.Logger {
	return zap.New(&ringCore{ring: r, host: host, LevelEnabler: zapcore.InfoLevel})
}

type ringCore struct {
	zapcore.LevelEnabler
	ring   *Ring
	host   string
	fields []zapcore.Field
}

func (c *ringCore) With(fields []zapcore.Field) zapcore.Core {
	d := *c
	d.fields = append(append([]zapcore.Field(nil), c.fields...), fields...)
	return &d
}

func (c *ringCore) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(e.Level) {
		return ce.AddCore(e, c)
	}
	return ce
}

// expected lists the error messages that faults can cause. Any other error indicates a bug.
var expected = map[string]bool{
	"the set is closed":                                  true,
	"this node cannot serve in its current state":        true,
	"store failed and has stopped participating in Raft": true,
	"failed to decode incoming command":                  true,
	"the arena is a stale copy and is not used: this node starts empty, and numbers that it may have issued are declared as gaps": true,
}

func (c *ringCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	c.ring.count(e.Message)
	enc := zapcore.NewMapObjectEncoder()
	for _, f := range c.fields {
		f.AddTo(enc)
	}
	for _, f := range fields {
		f.AddTo(enc)
	}
	tell := c.ring.Tell
	if e.LoggerName == "raft" {
		tell = c.ring.Add
	}
	if e.Level >= zapcore.ErrorLevel && e.LoggerName == "" && !expected[e.Message] {
		c.ring.Wrong("%s says: %s %v", c.host, e.Message, enc.Fields)
	}
	tell("log %-4s    %s %s %v", c.host, e.Level, e.Message, enc.Fields)
	return nil
}

func (c *ringCore) Sync() error { return nil }
