package connlimit

import (
	"time"

	"go.uber.org/zap"
)

const (
	// suspectDuration is how long a host stays flagged after one of its connections is closed for
	// abuse.
	suspectDuration = time.Minute
	offendersMax    = 4096
)

// CutOff closes an abusive connection. It also flags the host for a while (see Suspect), because a
// flooding client usually reconnects at once.
func (g *Guest) CutOff(why error) {
	c, now := g.crowd, time.Now()
	c.mu.Lock()
	if len(c.offenders) >= offendersMax {
		for host, at := range c.offenders {
			if now.Sub(at) >= suspectDuration || len(c.offenders) >= offendersMax {
				delete(c.offenders, host)
			}
		}
	}
	c.offenders[g.host] = now
	c.mu.Unlock()
	g.conn.Close()
	if n, say := c.cutOff.Count(1); say {
		c.log.Warn("connections cut off", zap.Int("since the last line", n), zap.String("from", g.host), zap.Error(why))
	}
}

// Suspect reports whether a connection from the same host was recently closed for abuse.
func (g *Guest) Suspect() bool {
	g.crowd.mu.Lock()
	defer g.crowd.mu.Unlock()
	at, known := g.crowd.offenders[g.host]
	return known && time.Since(at) < suspectDuration
}
