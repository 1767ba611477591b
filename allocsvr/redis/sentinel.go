package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Every node acts as a Redis Sentinel and reports itself as the master, because any node serves any
// key. When a node fails, its clients ask the next Sentinel in their list, so no failover event is
// ever published.

const (
	// defaultMaster is the master name used in the Redis documentation's examples.
	defaultMaster = "mymaster"
	// readyPoll is how often a node that has Sentinel clients checks whether it can serve.
	readyPoll = 250 * time.Millisecond
	// unreadyPolls is the number of consecutive failed checks after which clients are disconnected.
	// Fewer failures are normal during a leader election.
	unreadyPolls = 8
	// These constants limit a connection's subscription count and the length of a channel name.
	channelsMax, channelBytesMax = 32, 64
)

func sentinel(c *client, a [][]byte) {
	s, w := c.s, &c.t.w
	s.sentinelOnce.Do(func() { go s.disconnectWhenUnready() })
	others := s.members()
	at := slices.IndexFunc(others, func(m member) bool { return m.myself })
	var self member
	if at >= 0 {
		self = others[at]
		others = slices.Delete(others, at, at+1)
	}
	up := at >= 0 && s.ready()
	master := func(name string) {
		flags := "master"
		if !up {
			flags = "master,s_down,o_down"
		}
		c.instance(self, name, flags, "role-reported", "master", "config-epoch", "0", "quorum", "1",
			"num-slaves", "0", "num-other-sentinels", strconv.Itoa(len(others)))
	}
	switch sub, named := strings.ToUpper(string(a[0])), len(a) == 2; {
	case sub == "MASTERS" && !named:
		names := []string{defaultMaster}
		if name := s.cfg.Cluster; name != "" && name != defaultMaster {
			names = append(names, name)
		}
		w.array(len(names))
		for _, name := range names {
			master(name)
		}
	case sub == "MASTER" && named:
		master(string(a[1]))
	case sub == "GET-MASTER-ADDR-BY-NAME" && named && up:
		w.array(2)
		w.text(self.host)
		w.text(strconv.FormatInt(self.port, 10))
	case sub == "GET-MASTER-ADDR-BY-NAME" && named:
		c.null()
	case sub == "SENTINELS" && named:
		w.array(len(others))
		for _, m := range others {
			c.instance(m, m.id, "sentinel")
		}
	case (sub == "REPLICAS" || sub == "SLAVES") && named:
		w.array(0)
	default:
		w.error(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%s': "+
			"want MASTERS, or MASTER, GET-MASTER-ADDR-BY-NAME, SENTINELS or REPLICAS with a name", printable(a[0])))
	}
}

// instance writes a node's description in Sentinel's format, followed by any extra fields.
func (c *client) instance(m member, name, flags string, extra ...string) {
	fields := append([]string{"name", name, "ip", m.host, "port", strconv.FormatInt(m.port, 10), "runid", m.id, "flags", flags}, extra...)
	c.pairs(len(fields) / 2)
	for _, text := range fields {
		c.t.w.text(text)
	}
}

func (s *Server) ready() bool { return s.cfg.Ready == nil || s.cfg.Ready() == nil }

// disconnectWhenUnready makes clients fail over when this node cannot serve, by closing each
// connection before its next command.
func (s *Server) disconnectWhenUnready() {
	for unready := 0; notify.Pause(s.serving, readyPoll); {
		if unready++; s.ready() {
			unready = 0
		} else if unready == unreadyPolls {
			s.disconnectBelow.Store(s.ids.Load() + 1)
		}
	}
}

type subscription struct {
	name    string
	pattern bool
}

// sentinelChannel reports whether a channel or pattern looks like Sentinel's, such as +switch-master.
func sentinelChannel(name []byte) bool {
	text := string(name)
	return len(text) <= channelBytesMax && (strings.IndexAny(text, "+-") == 0 || strings.HasPrefix(text, "[-+]") || text == "switch-master" || text == "*")
}

// otherChannels rejects non-Sentinel channels, because a subscriber would wait on them forever.
func otherChannels(names [][]byte) string {
	if slices.ContainsFunc(names, func(name []byte) bool { return !sentinelChannel(name) }) {
		return "there are no channels except Sentinel's, such as +switch-master"
	}
	return ""
}

func subscribe(reply string, pattern bool) func(*client, [][]byte) {
	return func(c *client, names [][]byte) {
		if len(c.subscriptions)+len(names) > channelsMax {
			c.t.w.error(fmt.Sprintf("ERR more than %d subscriptions", channelsMax))
			return
		}
		for _, name := range names {
			if sub := (subscription{string(name), pattern}); !slices.Contains(c.subscriptions, sub) {
				c.subscriptions = append(c.subscriptions, sub)
			}
			c.confirm(reply, name)
		}
	}
}

func unsubscribe(reply string, pattern bool) func(*client, [][]byte) {
	return func(c *client, names [][]byte) {
		if len(names) == 0 {
			names = nil // do not append to the parser's arguments
			for _, sub := range c.subscriptions {
				if sub.pattern == pattern {
					names = append(names, []byte(sub.name))
				}
			}
		}
		if len(names) == 0 {
			c.confirm(reply, nil)
		}
		for _, name := range names {
			c.subscriptions = slices.DeleteFunc(c.subscriptions, func(sub subscription) bool { return sub == subscription{string(name), pattern} })
			c.confirm(reply, name)
		}
	}
}

// confirm acknowledges a subscribe or unsubscribe command. RESP3 uses a push message for this.
func (c *client) confirm(reply string, name []byte) {
	if c.resp == 3 {
		c.t.w.raw(">3\r\n")
	} else {
		c.t.w.array(3)
	}
	if c.t.w.text(reply); name == nil {
		c.null()
	} else {
		c.t.w.bulk(name)
	}
	c.t.w.int(int64(len(c.subscriptions)))
}
