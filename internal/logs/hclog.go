package logs

import (
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// This file forwards Raft's log messages to a zap logger.

const connectionEnded = "failed to decode incoming command"

// HCLog returns an hclog.Logger that writes to z.
func HCLog(z *zap.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(sink{z.WithOptions(zap.WithCaller(false))})
	return l
}

type sink struct{ z *zap.Logger }

// Accept implements hclog.SinkAdapter.
func (s sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := zapcore.ErrorLevel
	switch {
	case level < hclog.Debug:
		return
	case level == hclog.Debug, msg == connectionEnded: // a closed connection is routine, so log it at debug level
		to = zapcore.DebugLevel
	case level == hclog.Info:
		to = zapcore.InfoLevel
	case level == hclog.Warn:
		to = zapcore.WarnLevel
	}
	if ce := s.z.Check(to, msg); ce != nil {
		ce.Write(fields(args)...)
	}
}

func fields(args []any) []zap.Field {
	out := make([]zap.Field, 0, len(args)/2)
	for i := 0; i+1 < len(args); i += 2 {
		key := fmt.Sprint(args[i])
		if f, ok := args[i+1].(hclog.Format); ok {
			out = append(out, zap.String(key, fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)))
			continue
		}
		out = append(out, zap.Any(key, args[i+1]))
	}
	return out
}
