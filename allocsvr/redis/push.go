package redis

import "sync"

// A message writes a pub/sub message for one client, or nothing if the client has not subscribed to
// its channel. It may use the client as a command handler does, and must not block.
type message func(*client)

// pushesMax is the number of messages that may wait for one connection. A subscriber that falls
// further behind is disconnected, so that it knows that it has missed some.
const pushesMax = 64

// subscribers holds the connections that have subscriptions, and the messages that wait for each.
type subscribers struct {
	mu      sync.Mutex
	waiting map[*stream][]message
}

// publish sends a message to every connection that has subscriptions. Messages arrive in the order
// of the calls. publish does not block, and any goroutine may call it.
func (s *Server) publish(m message) {
	set := &s.subscribers
	set.mu.Lock()
	defer set.mu.Unlock()
	for f, waiting := range set.waiting {
		if len(waiting) == pushesMax {
			f.socket.Close()
			continue
		}
		set.waiting[f] = append(waiting, m)
		if len(waiting) == 0 {
			f.wake()
		}
	}
}

// track adds or removes a connection if its client's subscriptions require it. It must run before a
// subscription is confirmed, so that the client gets every message that is published after that.
func (set *subscribers) track(f *stream) {
	subscribed := len(f.subscriptions) > 0
	if subscribed == f.subscribed {
		return
	}
	f.subscribed = subscribed
	set.mu.Lock()
	defer set.mu.Unlock()
	switch {
	case !subscribed:
		delete(set.waiting, f)
	case set.waiting == nil:
		set.waiting = map[*stream][]message{f: nil}
	default:
		set.waiting[f] = nil
	}
}

// remove ends the subscriptions of a connection that is closing.
func (set *subscribers) remove(f *stream) {
	f.subscriptions = nil
	set.track(f)
}

// deliver appends a connection's waiting messages to its client's replies.
func (set *subscribers) deliver(f *stream) {
	if !f.subscribed {
		return
	}
	set.mu.Lock()
	messages := set.waiting[f]
	set.waiting[f] = nil
	set.mu.Unlock()
	for _, write := range messages {
		write(&f.client)
	}
}
