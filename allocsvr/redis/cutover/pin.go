package cutover

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/redis/go-redis/v9"
)

// This file keeps a scan on one Redis process.
//
// A SCAN cursor is valid only in the process that returned it. Another process accepts it and
// silently skips keys, which happens when a failover moves an address during the scan.

// ErrServerChanged means that the scan may have missed keys.
var ErrServerChanged = errors.New("another Redis process answered during the scan, after a restart or failover: run the command again")

var runID = regexp.MustCompile(`(?m)^run_id:\w+`)

// Pinned calls scan with a single connection, which is never redialed. A proxy could still switch
// servers, so Pinned returns ErrServerChanged if the run_id in Redis INFO changes during the scan. That check
// is skipped if the server denies INFO.
func Pinned(ctx context.Context, c *redis.Client, scan func(*redis.Conn) error) error {
	conn := c.Conn()
	defer conn.Close()
	before, err := process(ctx, conn)
	if err != nil {
		return err
	}
	if err := scan(conn); err != nil {
		return err
	}
	after, err := process(ctx, conn)
	if err == nil && after != before {
		return ErrServerChanged
	}
	return err
}

func process(ctx context.Context, conn *redis.Conn) (string, error) {
	info, err := conn.Info(ctx, "server").Result()
	if err != nil && !errors.As(err, new(redis.Error)) {
		return "", fmt.Errorf("INFO: %w", err)
	}
	return runID.FindString(info), nil
}
