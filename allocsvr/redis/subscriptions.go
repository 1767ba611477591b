package redis

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// These constants limit a connection's subscription count and the length of a channel name.
const channelsMax, channelBytesMax = 32, 64

type subscription struct {
	name    string
	pattern bool
}

// sentinelChannel reports whether a channel or pattern looks like Sentinel's, such as +switch-master.
func sentinelChannel(name []byte) bool {
	text := string(name)
	signed := strings.IndexAny(text, "+-") == 0 || strings.HasPrefix(text, "[-+]")
	return len(text) <= channelBytesMax && (signed || slices.Contains(unsignedChannels, text))
}

// unsignedChannels are the other names to which Sentinel clients subscribe. Lettuce does not connect
// if one of its own is rejected.
var unsignedChannels = []string{"*", "switch-master", "failover-end", "failover-end-for-timeout", "fix-slave-config"}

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

// confirm acknowledges a subscribe or unsubscribe command.
func (c *client) confirm(reply string, name []byte) {
	c.pushHeader(3)
	if c.t.w.text(reply); name == nil {
		c.null()
	} else {
		c.t.w.bulk(name)
	}
	c.t.w.int(int64(len(c.subscriptions)))
}

// notify writes a message once for each of the client's subscriptions that matches the channel.
func (c *client) notify(channel, text string) {
	w := &c.t.w
	for _, sub := range c.subscriptions {
		if !sub.matches(channel) {
			continue
		}
		if sub.pattern {
			c.pushHeader(4)
			w.pair("pmessage", sub.name)
		} else {
			c.pushHeader(3)
			w.text("message")
		}
		w.pair(channel, text)
	}
}

func (sub subscription) matches(channel string) bool {
	if !sub.pattern {
		return sub.name == channel
	}
	// Redis accepts a class that starts with a hyphen, and path.Match does not.
	matched, _ := path.Match(strings.ReplaceAll(sub.name, "[-", `[\-`), channel)
	return matched
}

// pushHeader starts a pub/sub message with n elements. RESP3 has a type of its own for them.
func (c *client) pushHeader(n int) {
	if c.resp == 3 {
		c.t.w.raw(fmt.Sprintf(">%d\r\n", n))
		return
	}
	c.t.w.array(n)
}
