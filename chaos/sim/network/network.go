package network

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/journal"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Errors of the simulated network. Only ErrRefused guarantees that the request did not reach its
// target; the others leave the outcome unknown.
var (
	ErrRefused = errors.New("simulated network: connection refused")
	ErrReset   = errors.New("simulated network: connection reset")
	ErrTimeout = errors.New("simulated network: no answer in time")
)

// Weather describes the network conditions between any two hosts: delay, loss and duplication.
type Weather struct {
	DelayMin, DelayMax time.Duration
	// Loss is the probability that a request or a reply is dropped.
	Loss float64
	// Straggle is the probability that a message is delayed by up to StraggleMax instead of
	// DelayMax.
	Straggle    float64
	StraggleMax time.Duration
	// Duplicate is the probability that a request is delivered a second time, up to DuplicateMax
	// later. The reply to the duplicate is discarded.
	Duplicate    float64
	DuplicateMax time.Duration
}

// Calm returns the conditions of a fault-free local network.
func Calm() Weather {
	return Weather{DelayMin: 50 * time.Microsecond, DelayMax: 500 * time.Microsecond}
}

// Rough returns the baseline conditions of random runs, with occasional loss, delay and
// duplication.
func Rough() Weather {
	return Weather{
		DelayMin: 50 * time.Microsecond, DelayMax: 2 * time.Millisecond,
		Loss:     0.001,
		Straggle: 0.01, StraggleMax: 60 * time.Millisecond,
		Duplicate: 0.02, DuplicateMax: 6 * time.Second,
	}
}

// Message is a request, a reply or a stream message, as passed to a hook.
type Message struct {
	From, To string
	// Addr is the destination host and port of a request. It is empty in a reply.
	Addr string
	// Method is the RPC's name, or "Raft" and the type of the request.
	Method string
	// Reply is set for the reply to a unary call or to a batch.
	Reply bool
	// Request is the request that a reply belongs to.
	Request *Message
	// Copy is set for the second delivery of a duplicated request.
	Copy bool
	// Body is the message itself; a hook may read it.
	Body any
}

// changesMembership reports whether the message adds or removes a store. The network never
// duplicates such messages, because a late duplicate could affect a new store of the same name.
func (m *Message) changesMembership() bool {
	return m.Method == "AddStore" || m.Method == "RemoveStore"
}

// Verdict is what a test's hook (see Network.Hook) decides to do with a message. With the zero
// value, the usual random delay, loss and duplication apply.
type Verdict struct {
	// Exact delivers the message after the usual delay, with no loss or duplication.
	Exact bool
	Drop  bool
	// Hold delays the message until the channel is closed.
	Hold <-chan struct{}
	// Again duplicates a request. The network delivers the duplicate when this channel is closed.
	Again <-chan struct{}
}

// Network carries messages between the processes of one run.
type Network struct {
	seed   uint64
	events *journal.Ring

	mu      sync.Mutex
	weather Weather
	hosts   map[string]*host
	links   map[[2]string]*link
	hook    func(*Message) Verdict
	// serverPipes holds the server-to-client direction of each caller's latest stream, by method.
	// Tests use it to inject fake server messages.
	serverPipes map[[2]string]any
	// Arrived, if set, is called for every unary request when it reaches its process.
	Arrived func(*Process, *Message) Answerer
	// The down channel is closed at the end of the run, which cancels all waits.
	down    chan struct{}
	closed  bool
	flights sync.WaitGroup
}

// An Answerer observes the reply to one request. Leaves is called when the server sends the reply.
type Answerer interface{ Leaves(reply *Message) }

// host is a machine on the network. It outlives its processes.
type host struct {
	proc *Process
	// The resumed channel is non-nil while the host is paused, and is closed when the host resumes.
	resumed chan struct{}
	// distance is added to the delay of every message from or to the host.
	distance time.Duration
}

// link is one direction between two hosts.
type link struct {
	sent uint64
	name uint64
	// The cut channel is non-nil while the link is partitioned, and is closed when the partition
	// heals.
	cut chan struct{}
}

// Process is a simulated operating system process. Each restart creates a new Process.
type Process struct {
	Host     string
	ctx      context.Context
	cancel   context.CancelFunc
	services []any
	// silent is set if the process died with its machine, in which case peers get no connection
	// reset.
	silent bool
	// Handlers counts the requests and streams that the process is serving.
	Handlers sync.WaitGroup
}

func New(seed uint64, events *journal.Ring) *Network {
	return &Network{
		seed: seed, events: events, weather: Calm(),
		hosts: map[string]*host{}, links: map[[2]string]*link{}, serverPipes: map[[2]string]any{},
		down: make(chan struct{}),
	}
}

func service[S any](p *Process) (s S, ok bool) {
	for _, one := range p.services {
		if s, ok = one.(S); ok {
			break
		}
	}
	return s, ok
}

func hostOf(addr string) string {
	name, _, _ := strings.Cut(addr, ":")
	return name
}

func (n *Network) hostLocked(name string) *host {
	h := n.hosts[name]
	if h == nil {
		h = &host{}
		n.hosts[name] = h
	}
	return h
}

func (n *Network) linkLocked(from, to string) *link {
	k := [2]string{from, to}
	l := n.links[k]
	if l == nil {
		l = &link{name: random.Hash(from + ">" + to)}
		n.links[k] = l
	}
	return l
}

// Start creates a process that can make calls. Listen makes it reachable.
func (n *Network) Start(host string) *Process {
	ctx, cancel := context.WithCancel(context.Background())
	return &Process{Host: host, ctx: ctx, cancel: cancel}
}

func (n *Network) Listen(p *Process, services ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p.services = services
	n.hostLocked(p.Host).proc = p
}

// Kill removes a process from the network. If silent is set, its machine is lost too, and peers get
// no connection reset.
func (n *Network) Kill(p *Process, silent bool) {
	n.mu.Lock()
	p.silent = silent
	if h := n.hostLocked(p.Host); h.proc == p {
		h.proc = nil
	}
	n.mu.Unlock()
	p.cancel()
}

// enter returns the process at addr, or nil, and registers a new request with it. The caller must
// call Handlers.Done when the request ends.
func (n *Network) enter(addr string) *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.hostLocked(hostOf(addr)).proc
	if p != nil {
		p.Handlers.Add(1)
	}
	return p
}

func (n *Network) lookup(addr string) *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hostLocked(hostOf(addr)).proc
}

// Pause holds everything that goes in and out of a host until it is resumed.
func (n *Network) Pause(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hostLocked(name); h.resumed == nil {
		h.resumed = make(chan struct{})
	}
}

func (n *Network) Resume(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hostLocked(name); h.resumed != nil {
		close(h.resumed)
		h.resumed = nil
	}
}

// Cut blocks traffic in one direction between two hosts. If the destination has the form HOST:PORT,
// only that port is blocked, as by a firewall.
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.linkLocked(from, to); l.cut == nil {
		l.cut = make(chan struct{})
	}
}

func (n *Network) Heal(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.healLocked(n.linkLocked(from, to))
}

// cutBetween returns nil if a message's path is clear. If the path is partitioned, it returns a
// channel that is closed when the partition heals.
func (n *Network) cutBetween(from, to, addr string) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if port := n.links[[2]string{from, addr}]; port != nil && port.cut != nil {
		return port.cut
	}
	return n.linkLocked(from, to).cut
}

func (n *Network) healLocked(l *link) {
	if l.cut != nil {
		close(l.cut)
		l.cut = nil
	}
}

// HealAll ends every partition and pause.
func (n *Network) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		n.healLocked(l)
	}
	for _, h := range n.hosts {
		if h.resumed != nil {
			close(h.resumed)
			h.resumed = nil
		}
	}
}

func (n *Network) SetWeather(w Weather) {
	n.mu.Lock()
	n.weather = w
	n.mu.Unlock()
}

// SetDistance delays every message from or to a host by d, in addition to the weather.
func (n *Network) SetDistance(host string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hostLocked(host).distance = d
}

// Hook installs a function that decides what happens to each message. The function must not block.
func (n *Network) Hook(f func(*Message) Verdict) {
	n.mu.Lock()
	n.hook = f
	n.mu.Unlock()
}

// Close abandons all messages in flight and waits for their goroutines.
func (n *Network) Close() {
	n.mu.Lock()
	if !n.closed {
		n.closed = true
		close(n.down)
	}
	n.mu.Unlock()
	n.HealAll()
	n.flights.Wait()
}

// spawn runs f in a goroutine that Close waits for. It returns false if the network is closed.
func (n *Network) spawn(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	n.flights.Go(f)
	return true
}

// A plan describes how one message will be delivered. It is fixed when the message is sent.
type plan struct {
	delay time.Duration
	lost  bool
	// The again field is the delay before a duplicate is delivered, or 0 for no duplicate.
	again time.Duration
	// If waitsOut is true, a partition delays the message until it heals, as TCP retransmission
	// would. Otherwise the partition drops the message.
	waitsOut bool
	verdict  Verdict
}

func (n *Network) plan(m *Message) plan {
	n.mu.Lock()
	l := n.linkLocked(m.From, m.To)
	l.sent++
	r := random.New(n.seed, l.name, l.sent)
	w, hook := n.weather, n.hook
	distance := n.hostLocked(m.From).distance + n.hostLocked(m.To).distance
	n.mu.Unlock()

	p := plan{delay: r.Between(w.DelayMin, w.DelayMax), waitsOut: r.Chance(0.5)}
	if r.Chance(w.Straggle) {
		p.delay = r.Between(w.DelayMax, w.StraggleMax)
	}
	p.delay += distance
	p.lost = r.Chance(w.Loss)
	if r.Chance(w.Duplicate) {
		p.again = r.Between(time.Millisecond, w.DuplicateMax)
		if r.Chance(0.7) { // most duplicates arrive quickly, and the rest much later
			p.again = r.Between(time.Millisecond, 50*time.Millisecond)
		}
	}
	if m.changesMembership() {
		p.again = 0
	}
	if hook != nil {
		p.verdict = hook(m)
		if p.verdict != (Verdict{}) {
			p.lost, p.again, p.waitsOut = p.verdict.Drop, 0, true
		}
	}
	return p
}

// carry moves a message over its link according to its plan, and reports whether it arrived.
func (n *Network) carry(m *Message, p plan) bool {
	if p.lost {
		n.events.Add("lost        %s", describe{m})
		return false
	}
	if p.verdict.Hold != nil && !n.await(p.verdict.Hold) {
		return false
	}
	if !n.awaitResume(m.From) || !n.sleep(p.delay) {
		return false
	}
	for {
		cut := n.cutBetween(m.From, m.To, m.Addr)
		if cut == nil {
			break
		}
		if !p.waitsOut {
			n.events.Add("cut off     %s", describe{m})
			return false
		}
		if !n.await(cut) || !n.sleep(p.delay) {
			return false
		}
	}
	return n.awaitResume(m.To)
}

func (n *Network) awaitResume(host string) bool {
	for {
		n.mu.Lock()
		resumed := n.hostLocked(host).resumed
		n.mu.Unlock()
		if resumed == nil {
			return true
		}
		if !n.await(resumed) {
			return false
		}
	}
}

func (n *Network) await(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-n.down:
		return false
	}
}

func (n *Network) sleep(d time.Duration) bool { return d <= 0 || notify.PauseUnless(n.down, d) }

type describe struct{ m *Message }

func (d describe) String() string {
	kind := "request"
	if d.m.Reply {
		kind = "reply"
	}
	if d.m.Copy {
		kind = "copy"
	}
	body := d.m.Body
	if r, ok := body.(*commitReply); ok {
		kind, body = "reply", r.reply
	}
	return fmt.Sprintf("%s→%s %s %s %s", d.m.From, d.m.To, d.m.Method, kind, journal.Brief(body))
}
