package app

import (
	"context"
	"errors"
	"net"
	"os"
	"time"
)

// This file derives the time limits of a command's steps from its --timeout, and recognizes a step that has
// run out of time.

const (
	// DefaultTimeout is the default of --timeout, for which the limits of the steps are chosen.
	DefaultTimeout = 5 * time.Second
	// stretchMax keeps a hung node from costing minutes when a timeout is meant for long work, such as a drain.
	stretchMax = 10
)

// Stretch returns a step's limit, grown in proportion if the timeout is longer than the default.
func Stretch(limit, timeout time.Duration) time.Duration {
	factor := min(max(float64(timeout)/float64(DefaultTimeout), 1), stretchMax)
	return time.Duration(float64(limit) * factor)
}

// AcceptedButSilent reports whether a call timed out although the node's machine had accepted the connection. The
// node is then slow or frozen. A machine that is lost accepts no connection.
func AcceptedButSilent(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return false
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}
