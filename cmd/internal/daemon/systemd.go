package daemon

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	socketVariable = "NOTIFY_SOCKET"
	statusInterval = time.Second
	// statusMax keeps a message below the 4096 bytes that systemd accepts.
	statusMax = 1000
	// extendInterval is how often a stopping server asks for more time.
	extendInterval = 5 * time.Second
)

// reportStatus keeps the line that systemctl status shows up to date, until the returned function
// is called.
func reportStatus(ctx context.Context, log *zap.Logger, ready func() error) (end func()) {
	if os.Getenv(socketVariable) == "" {
		return func() {}
	}
	return notify.Background(ctx, func(ctx context.Context) {
		for last := ""; notify.Pause(ctx, statusInterval); {
			status := statusLine(ready())
			if status != last {
				notifySystemd(log, "STATUS="+status)
				last = status
			}
		}
	})
}

// extendStopTimeout keeps systemd from killing a server that is still stopping, until ctx ends. Each
// extension also covers the cleanup that follows.
func extendStopTimeout(ctx context.Context, log *zap.Logger) {
	for notify.Pause(ctx, extendInterval) {
		notifySystemd(log, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (2*extendInterval+stopGrace).Microseconds()))
	}
}

// statusLine returns one line, because systemd reads each line of a message as an assignment.
func statusLine(notReady error) string {
	if notReady == nil {
		return "ready"
	}
	line := "not ready: " + strings.ReplaceAll(notReady.Error(), "\n", "; ")
	return strings.ToValidUTF8(line[:min(len(line), statusMax)], "")
}

// notifySystemd sends a state change as sd_notify(3) does. It does nothing without a service manager.
func notifySystemd(log *zap.Logger, state string) {
	if _, err := systemd.SdNotify(false, state); err != nil {
		log.Warn("could not notify the service manager", zap.String("state", state), zap.Error(err))
	}
}
