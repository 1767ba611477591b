// Package telemetry shows how to connect the SDK's per-call hook to OpenTelemetry and to Prometheus. Copy the
// file that you need together with this one, and pass its hook to client.WithOnCall.
package telemetry

import (
	"errors"

	"github.com/seqsvr/seqsvr/client"
)

// outcome returns one of a few short texts, so it suits a label.
func outcome(err error) string {
	if kind, ok := errors.AsType[client.Kind](err); ok {
		return kind.Error()
	}
	if err != nil {
		return "error"
	}
	return "ok"
}
