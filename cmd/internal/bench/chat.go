package bench

import (
	"crypto/rand"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

const (
	workloadPlain = "plain"
	workloadChat  = "chat"

	// coldShare is the fraction of chat messages that go to a random, mostly idle conversation.
	// groupShare is the fraction that are group messages, each of which uses groupSize keys.
	coldShare  = 0.05
	groupShare = 0.02
	groupSize  = 20
)

var workloadNames = []string{workloadPlain, workloadChat}

func (c *config) applyWorkload(fs *pflag.FlagSet) error {
	switch {
	case c.workload == workloadPlain:
		return nil
	case c.workload != workloadChat:
		return cli.Usagef("--workload %q: want plain or chat", c.workload)
	case c.target == targetGRPC || c.target == targetInproc:
		return cli.Usagef("--workload chat: want --target native, redis or http")
	case c.mode == modeBatch:
		return cli.Usagef("--workload chat makes its own batches: want --mode single or coalesced")
	case c.keys < groupSize:
		return cli.Usagef("--workload chat: want at least %d --keys", groupSize)
	}
	if !fs.Changed("space") {
		c.space = "conv"
	}
	if !fs.Changed("dist") {
		c.dist = distZipf
	}
	if !fs.Changed("mode") && c.target != targetHTTP {
		c.mode = modeCoalesced
	}
	return nil
}

func (c *config) isChat() bool { return c.workload == workloadChat }

func (c *config) keysPerCall() (mean float64, most int) {
	if c.isChat() {
		return 1 + groupShare*(groupSize-1), groupSize
	}
	return float64(c.batch), c.batch
}

// requestID returns a random ID in the chat workload, and zero otherwise. It ignores --seed: if two
// runs used the same IDs, the server would deduplicate the second run's requests.
func (c *config) requestID() (id [16]byte) {
	if c.isChat() {
		_, _ = rand.Read(id[:]) // crypto/rand.Read never fails
	}
	return id
}

func (c *chooser) message(buf []int) []int {
	switch draw := c.rng.Float64(); {
	case draw < coldShare:
		return append(buf[:0], int(c.rng.Uint64N(c.keys)))
	case draw < coldShare+groupShare:
		first := c.next()
		for i := range groupSize {
			buf[i] = (first + i) % int(c.keys)
		}
		return buf[:min(groupSize, c.keys)] // One request ID cannot cover a key twice.
	}
	return append(buf[:0], c.next())
}
