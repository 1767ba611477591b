package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	// clientGrace is how long a closing port waits for its clients to take their last replies and leave.
	clientGrace = 2 * time.Second
	// A port gets at most 1/graceShare of a stop's remaining time, because a store may have to stop after it.
	graceShare = 8
)

// closePorts stops ports whose tier has stopped already, and disconnects the clients that outstay the grace
// period. That is no failure of the stop: no counter depends on it, and any client could cause it.
func closePorts(ctx context.Context, stops ...func(context.Context) error) error {
	grace := clientGrace
	if deadline, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(deadline)/graceShare)
	}
	if left, ok := notify.WatchdogLeft(ctx); ok {
		grace = min(grace, left/graceShare)
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	errs := notify.Parallel(stops, func(stop func(context.Context) error) error { return stop(ctx) })
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, context.DeadlineExceeded) })...)
}
