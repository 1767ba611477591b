package redis

import "sync"

// A message writes a pub/sub message for one client, or nothing if the client has not subscribed to
// its channel. It may use the client as a command handler does, and must not block.
type message func(*client)

// pushesMax is the number of messages that may wait for one connection. A subscriber that falls
// further behind is disconnected, so that it knows that it has missed some.
const pushesMax = 64

// subscriber is a connection that can receive messages. Neither method may block.
type subscriber interface {
	// wake makes the connection call subscribers.deliver between two replies.
	wake()
	disconnect()
}

// subscribers holds the connections that have subscriptions, and the messages that wait for each.
type subscribers struct {
	mu      sync.Mutex
	waiting map[subscriber][]message
}

// publish sends a message to every connection that has subscriptions. Messages arrive in the order
// of the calls. publish does not block, and any goroutine may call it.
func (s *Server) publish(m message) {
	set := &s.subscribers
	set.mu.Lock()
	defer set.mu.Unlock()
	for sub, waiting := range set.waiting {
		if len(waiting) == pushesMax {
			sub.disconnect()
			continue
		}
		set.waiting[sub] = append(waiting, m)
		if len(waiting) == 0 {
			sub.wake()
		}
	}
}

// track adds or removes a connection if its client's subscriptions require it. It must run before a
// subscription is confirmed, so that the client gets every message that is published after that.
func (set *subscribers) track(sub subscriber, c *client) {
	subscribed := len(c.subscriptions) > 0
	if subscribed == c.subscribed {
		return
	}
	c.subscribed = subscribed
	set.mu.Lock()
	defer set.mu.Unlock()
	switch {
	case !subscribed:
		delete(set.waiting, sub)
	case set.waiting == nil:
		set.waiting = map[subscriber][]message{sub: nil}
	default:
		set.waiting[sub] = nil
	}
}

// remove ends the subscriptions of a connection that is closing.
func (set *subscribers) remove(sub subscriber, c *client) {
	c.subscriptions = nil
	set.track(sub, c)
}

// deliver appends a connection's waiting messages to its client's replies.
func (set *subscribers) deliver(sub subscriber, c *client) {
	if !c.subscribed {
		return
	}
	set.mu.Lock()
	messages := set.waiting[sub]
	set.waiting[sub] = nil
	set.mu.Unlock()
	for _, write := range messages {
		write(c)
	}
}
