package rpc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cloudwego/kitex/pkg/klog"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// kitexLog is the destination of Kitex's own log. Kitex has one global logger and sets it without a
// lock, so init installs an adapter once, and SetLogger redirects the adapter.
var kitexLog atomic.Pointer[zap.Logger]

func init() {
	rest := klog.DefaultLogger()
	rest.SetLevel(klog.LevelFatal) // silences the levels that logAdapter does not override
	klog.SetLogger(logAdapter{rest})
}

// SetLogger sends Kitex's warnings and errors to l. Until it is called, they are dropped.
func SetLogger(l *zap.Logger) {
	kitexLog.Store(l.WithOptions(zap.AddStacktrace(zapcore.FatalLevel)).Named("kitex"))
}

// routineMessages lists the prefixes of Kitex warnings and errors that are demoted to debug level.
// They only report a disconnected peer, or repeat an error that the caller receives anyway.
var routineMessages = []string{
	"KITEX: processing gRPC request error",
	"KITEX: processing request error",
	"KITEX: grpc client loopyWriter.run returning",
	"KITEX: New grpc client connection failed",
	"KITEX: write error reply failed",
	"transport: http2Server.HandleStreams",
	"transport: Got too many pings",
	"transport: http2Client.reader",
	"transport: http2Client.handleRSTStream",
	"KITEX: to_service=",
	"KITEX: received error and exit",
	"KITEX: OnActive error",
}

func logAt(level zapcore.Level, format string, v []any) {
	l := kitexLog.Load()
	if l == nil {
		return
	}
	text := fmt.Sprint(v...)
	if format != "" {
		text = fmt.Sprintf(format, v...)
	}
	routine := slices.ContainsFunc(routineMessages, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
	if routine && !strings.Contains(text, "panic") {
		level = zapcore.DebugLevel
	}
	if ce := l.Check(level, text); ce != nil {
		ce.Write()
	}
}

// logAdapter forwards Kitex's log from warning level up; the lower levels are too verbose. Its
// Fatal does not exit, because only main may end the process.
type logAdapter struct{ klog.FullLogger }

func (logAdapter) Warn(v ...any)                  { logAt(zapcore.WarnLevel, "", v) }
func (logAdapter) Error(v ...any)                 { logAt(zapcore.ErrorLevel, "", v) }
func (logAdapter) Fatal(v ...any)                 { logAt(zapcore.ErrorLevel, "", v) }
func (logAdapter) Warnf(format string, v ...any)  { logAt(zapcore.WarnLevel, format, v) }
func (logAdapter) Errorf(format string, v ...any) { logAt(zapcore.ErrorLevel, format, v) }
func (logAdapter) Fatalf(format string, v ...any) { logAt(zapcore.ErrorLevel, format, v) }

func (l logAdapter) CtxWarnf(_ context.Context, format string, v ...any)  { l.Warnf(format, v...) }
func (l logAdapter) CtxErrorf(_ context.Context, format string, v ...any) { l.Errorf(format, v...) }
func (l logAdapter) CtxFatalf(_ context.Context, format string, v ...any) { l.Fatalf(format, v...) }
