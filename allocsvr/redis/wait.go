package redis

import (
	"fmt"
	"strconv"
)

// WAIT and WAITAOF never block, because a number is issued only after a majority of the stores has
// persisted its reservation. Their replies count the copies in that majority.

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

// durableReplicas returns the number of followers that persist each reservation. It writes an error
// reply instead if the WAIT arguments are invalid or can never be satisfied.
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
	// With timeout 0, Redis blocks until enough replicas confirm, so clients may treat any numeric
	// reply as success. Reply with an error if there are too few replicas.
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
