package redis

import (
	"bytes"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/status"
)

// refuseEarly rejects a command that arrives before the node has loaded its users.
func (c *client) refuseEarly(name []byte, why error) commandStatus {
	c.s.cfg.Pipeline.Metrics().Reject(dispatch.Redis, c.t.op, c.who, status.CodeOf(why))
	if bytes.EqualFold(name, []byte("EVAL")) {
		c.t.w.error(scriptFailed + why.Error())
		return done
	}
	c.fail(why)
	if c.t.op == nil {
		// Close the connection. Otherwise later commands could run as if the rejected AUTH, SELECT
		// or MULTI had never been sent.
		return quit
	}
	return done
}
