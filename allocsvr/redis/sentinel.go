package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Every node acts as a Redis Sentinel. Any node serves any key, so the choice of a master affects
// only availability, but clients need all Sentinels to name the same one. The master is the node
// with the oldest session. Each node reads that from its route table, so they agree without a vote.
// A node that returns joins the end of the line. A node is passed over while it is drained, or while
// its Redis port is unreachable, which each node probes.

const (
	// defaultMaster is the master name used in the Redis documentation's examples.
	defaultMaster = "mymaster"
	// namesMax and nameBytesMax limit the other master names that a node remembers.
	namesMax, nameBytesMax = 64, 256

	// sentinelPoll is how often a node checks the master and its own readiness.
	sentinelPoll = 250 * time.Millisecond
	// unreadyPolls is the number of consecutive failed checks after which clients are disconnected.
	// Fewer failures are normal during a leader election.
	unreadyPolls = 8
)

// sentinelState is what a node has told its Sentinel clients.
type sentinelState struct {
	mu sync.Mutex
	// master is the node that was last named. previous is the one before it, until the change has
	// been published. An empty host means none.
	master, previous member
	// names are the master names that clients have asked for, the most recent last. Any name is
	// accepted, but clients ignore the events of other names.
	names []string
}

func sentinel(c *client, a [][]byte) {
	s, w := c.s, &c.t.w
	master, up := s.master()
	others := slices.DeleteFunc(s.members(), func(m member) bool { return m.myself })
	describeMaster := func(name string) {
		flags := "master"
		if !up {
			flags = "master,s_down,o_down"
		}
		c.instance(master, name, flags, "role-reported", "master", "config-epoch", "0", "quorum", "1",
			"num-slaves", "0", "num-other-sentinels", strconv.Itoa(len(others)))
	}
	named := len(a) == 2
	if named {
		s.sentinel.remember(string(a[1]))
	}
	switch sub := strings.ToUpper(string(a[0])); {
	case sub == "MASTERS" && !named:
		names := s.standardNames()
		w.array(len(names))
		for _, name := range names {
			describeMaster(name)
		}
	case sub == "MASTER" && named:
		describeMaster(string(a[1]))
	case sub == "GET-MASTER-ADDR-BY-NAME" && named && up:
		w.array(2)
		w.text(master.host)
		w.text(strconv.FormatInt(master.port, 10))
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

// master returns the node that clients should use. If this node cannot serve, it names the next in
// line, as the others will once its session has expired. If it knows no other, it returns itself
// and false. Every answer is recorded, so that a client that got it hears of the next change.
func (s *Server) master() (_ member, up bool) {
	state := &s.sentinel
	state.mu.Lock()
	defer state.mu.Unlock()
	line := s.members()
	slices.SortFunc(line, func(a, b member) int { return a.rank - b.rank })
	ready := s.ready()
	at := slices.IndexFunc(line, func(m member) bool { return ready || !m.myself })
	if at < 0 {
		return line[0], false
	}
	if line[at].address() != state.master.address() {
		state.master, state.previous = line[at], state.master
	}
	return line[at], true
}

// address returns the host and the port as Sentinel's events have them.
func (m member) address() string { return m.host + " " + strconv.FormatInt(m.port, 10) }

// standardNames returns the master names that every node knows.
func (s *Server) standardNames() []string {
	if s.cfg.Cluster == "" || s.cfg.Cluster == defaultMaster {
		return []string{defaultMaster}
	}
	return []string{defaultMaster, s.cfg.Cluster}
}

func (state *sentinelState) remember(name string) {
	if name == "" || len(name) > nameBytesMax || strings.Contains(name, " ") { // a space separates an event's fields
		return
	}
	state.mu.Lock()
	defer state.mu.Unlock()
	state.names = append(slices.DeleteFunc(state.names, func(known string) bool { return known == name }), name)
	if len(state.names) > namesMax {
		state.names = slices.Delete(state.names, 0, 1)
	}
}

// guideClients publishes changes of the master until the server stops. While this node cannot
// serve and there is another, it also closes each connection before its next command, because some
// clients look for the master only when they reconnect.
func (s *Server) guideClients() {
	started, unready := false, 0
	for notify.Pause(s.serving, sentinelPoll) {
		ready := s.ready()
		started = started || ready || s.sentinel.asked()
		if !started {
			continue // a start is not a failover
		}
		_, up := s.master()
		s.announce()
		unready++
		if ready {
			unready = 0
		} else if up && unready%unreadyPolls == 0 {
			s.disconnectBelow.Store(s.ids.Load() + 1)
		}
	}
}

// asked reports whether a client has asked for a master by name.
func (state *sentinelState) asked() bool {
	state.mu.Lock()
	defer state.mu.Unlock()
	return len(state.names) > 0
}

// announce publishes +switch-master for each master name, if the master has changed.
func (s *Server) announce() {
	state := &s.sentinel
	state.mu.Lock()
	defer state.mu.Unlock()
	if state.previous.host == "" {
		return
	}
	change := state.previous.address() + " " + state.master.address()
	state.previous = member{}
	names := append(s.standardNames(), state.names...)
	slices.Sort(names)
	names = slices.Compact(names)
	s.publish(func(c *client) {
		if !c.authorized() { // its user may have been removed since it subscribed
			return
		}
		for _, name := range names {
			c.notify("+switch-master", name+" "+change)
		}
	})
}
