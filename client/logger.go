package client

import (
	"log/slog"
	"reflect"
)

// logger is the part of *slog.Logger that the client uses.
type logger interface {
	Info(msg string, keysAndValues ...any)
	Warn(msg string, keysAndValues ...any)
}

// sugaredLogger is the part of *zap.SugaredLogger that the client uses.
type sugaredLogger interface {
	Infow(msg string, keysAndValues ...any)
	Warnw(msg string, keysAndValues ...any)
}

type zapLogger struct{ sugaredLogger }

func (l zapLogger) Info(msg string, keysAndValues ...any) { l.Infow(msg, keysAndValues...) }
func (l zapLogger) Warn(msg string, keysAndValues ...any) { l.Warnw(msg, keysAndValues...) }

// loggerOf adapts the argument of WithLogger. It returns nil for nil and for unsupported types.
func loggerOf(l any) logger {
	v := reflect.ValueOf(l)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return nil
	}
	if l, ok := l.(*slog.Logger); ok {
		return l
	}
	// Call the Sugar method by reflection. Importing zap would link it into every binary that uses
	// the client.
	if sugar := v.MethodByName("Sugar"); sugar.IsValid() && sugar.Type().NumIn() == 0 && sugar.Type().NumOut() == 1 {
		if l, ok := sugar.Call(nil)[0].Interface().(sugaredLogger); ok {
			return zapLogger{l}
		}
	}
	return nil
}
