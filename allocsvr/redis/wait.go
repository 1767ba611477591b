package redis

import (
	"fmt"
	"strconv"
)

// A number is issued only after its reservation is on the disks of a majority of the stores,
// so WAIT and WAITAOF have nothing to wait for. They report that majority.

// wait handles the command "WAIT replicas timeout".
func wait(c *client, a [][]byte) {
	if replicas, ok := c.durableReplicas(a); ok {
		c.t.w.int(replicas)
	}
}

// waitAOF handles the command "WAITAOF local replicas timeout". It counts the Raft leader as the
// local copy.
func waitAOF(c *client, a [][]byte) {
	if replicas, ok := c.durableReplicas(a); ok {
		c.t.w.array(2)
		c.t.w.int(1)
		c.t.w.int(replicas)
	}
}

// durableReplicas returns the number of followers that persist a reservation. The last two
// arguments are the requested replica count and the timeout. If they are invalid or can never be
// satisfied, it writes an error reply instead.
func (c *client) durableReplicas(args [][]byte) (replicas int64, ok bool) {
	var wanted, timeout int64
	for _, arg := range args {
		n, err := strconv.ParseInt(string(arg), 10, 64)
		if err != nil || n < 0 {
			c.t.w.error(notInteger)
			return 0, false
		}
		wanted, timeout = timeout, n
	}
	if c.s.cfg.Replicas != nil {
		replicas = int64(c.s.cfg.Replicas())
	}
	// With timeout 0, Redis replies only once enough replicas confirm. A client may therefore not
	// check the count, so a lower count must be an error.
	if wanted > replicas && timeout == 0 {
		noun := "replicas"
		if replicas == 1 {
			noun = "replica"
		}
		c.t.w.error(fmt.Sprintf("ERR a reservation is confirmed on %d %s, never on %d: ask for fewer, or add stores", replicas, noun, wanted))
		return 0, false
	}
	return replicas, true
}
