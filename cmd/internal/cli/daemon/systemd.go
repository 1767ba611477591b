package daemon

import (
	"net"
	"os"
	"time"

	"go.uber.org/zap"
)

// notifySystemd sends a state change as sd_notify(3) does. It does nothing without a service manager.
func notifySystemd(log *zap.Logger, state string) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err == nil {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, err = conn.Write([]byte(state))
	}
	if err != nil {
		log.Warn("could not notify the service manager", zap.String("state", state), zap.Error(err))
	}
}
