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
)

// Errors of the simulated network. Refused is the only one that promises that
// the request did not reach its target; everything else leaves the outcome open.
var (
	ErrRefused = errors.New("simulated network: connection refused")
	ErrReset   = errors.New("simulated network: connection reset")
	ErrTimeout = errors.New("simulated network: no answer in time")
)

// Weather is how the network behaves between any two hosts.
type Weather struct {
	DelayMin, DelayMax time.Duration
	// Loss of a request, and of a reply, each.
	Loss float64
	// Straggle is the chance that a message takes up to StraggleMax instead.
	Straggle    float64
	StraggleMax time.Duration
	// Duplicate is the chance that a request is delivered a second time, up to
	// DuplicateMax later; the answer to the copy goes nowhere.
	Duplicate    float64
	DuplicateMax time.Duration
}

// Calm is a local network without faults.
func Calm() Weather {
	return Weather{DelayMin: 50 * time.Microsecond, DelayMax: 500 * time.Microsecond}
}

// Rough is what random runs use between their storms.
func Rough() Weather {
	return Weather{
		DelayMin: 50 * time.Microsecond, DelayMax: 2 * time.Millisecond,
		Loss:     0.001,
		Straggle: 0.01, StraggleMax: 60 * time.Millisecond,
		Duplicate: 0.02, DuplicateMax: 6 * time.Second,
	}
}

// Message is what a hook sees of a request, a reply or a stream's message.
type Message struct {
	From, To string
	// Addr is the host and port that a request goes to; empty on the way back.
	Addr string
	// Method is the RPC's name, or "Raft" and the type of the request.
	Method string
	// Reply is set for the answer of a unary call.
	Reply bool
	// Request is what a reply answers.
	Request *Message
	// Copy is set for the second delivery of a duplicated request.
	Copy bool
	// Body is the message itself; a hook may read it.
	Body any
}

// names reports whether the message changes a group's members, by name. A copy of one that
// comes late would mean another store, which got the name since: no connection does that, and
// no operator says again that a store is to go after letting it in.
func (m *Message) names() bool { return m.Method == "AddStore" || m.Method == "RemoveStore" }

// Verdict is what a hook decides for a message. The zero Verdict leaves it to the weather.
type Verdict struct {
	// Exact delivers it after the usual delay, with no loss or duplication.
	Exact bool
	Drop  bool
	// Hold delays it until the channel is closed.
	Hold <-chan struct{}
	// Again delivers a copy of a request when the channel is closed.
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
	// downs has the newest stream's way back, by caller and method, for scenarios that forge a message.
	downs map[[2]string]any
	// Arrived, if set, is told of every unary request as it reaches its process.
	Arrived func(*Process, *Message) Answerer
	// down is closed at the end of the run: whatever still waits gives up.
	down   chan struct{}
	closed bool
	// flights counts goroutines that carry messages.
	flights sync.WaitGroup
}

// Answerer follows one request at its server: Leaves is told when the reply
// leaves the process.
type Answerer interface{ Leaves(reply *Message) }

// host is a machine's place in the network; its process comes and goes.
type host struct {
	name string
	proc *Process
	// gate is non-nil while the host is paused; it is closed when it resumes.
	gate chan struct{}
}

// link is one direction between two hosts.
type link struct {
	sent uint64
	name uint64
	// cut is non-nil while nothing passes; it is closed when the link heals.
	cut chan struct{}
}

// Process is one incarnation of a program on a host.
type Process struct {
	Host string
	// ctx ends when the process dies.
	ctx    context.Context
	cancel context.CancelFunc
	// services are what it answers to, and its Raft transport.
	services []any
	// silent: the machine is gone, so nobody resets its connections.
	silent bool
	// Handlers counts the requests and streams that it serves.
	Handlers sync.WaitGroup
}

func New(seed uint64, events *journal.Ring) *Network {
	return &Network{
		seed: seed, events: events, weather: Calm(),
		hosts: map[string]*host{}, links: map[[2]string]*link{}, downs: map[[2]string]any{},
		down: make(chan struct{}),
	}
}

// service is what a process has of a kind, if it has.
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
		h = &host{name: name}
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

// Start makes a process that can call out; listen lets others reach it.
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

// Kill ends a process as the network sees it. Silent: its machine is lost too.
func (n *Network) Kill(p *Process, silent bool) {
	n.mu.Lock()
	p.silent = silent
	if h := n.hostLocked(p.Host); h.proc == p {
		h.proc = nil
	}
	n.mu.Unlock()
	p.cancel()
}

// enter finds the process at addr, nil if there is none, and counts a handler
// of it; the caller must call handlers.Done.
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
	if h := n.hostLocked(name); h.gate == nil {
		h.gate = make(chan struct{})
	}
}

func (n *Network) Resume(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hostLocked(name); h.gate != nil {
		close(h.gate)
		h.gate = nil
	}
}

// Cut stops one direction between two hosts. If to is HOST:PORT, it stops only what is sent
// to that port, as a firewall does: the connections that the host opens itself still work.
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

// cutBetween returns a channel that is closed when one cut on a message's way heals; nil if there is none.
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
		if h.gate != nil {
			close(h.gate)
			h.gate = nil
		}
	}
}

func (n *Network) SetWeather(w Weather) {
	n.mu.Lock()
	n.weather = w
	n.mu.Unlock()
}

// Hook lets a scenario decide the fate of single messages. It must not block.
func (n *Network) Hook(f func(*Message) Verdict) {
	n.mu.Lock()
	n.hook = f
	n.mu.Unlock()
}

// Close gives up everything that is still on its way and waits for it.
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

// fly runs a part of a message's way; it reports false once the network is down.
func (n *Network) fly(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	n.flights.Add(1)
	go func() {
		defer n.flights.Done()
		f()
	}()
	return true
}

// plan is the fate of one message, settled when it is sent.
type plan struct {
	delay time.Duration
	lost  bool
	// again is when a copy of it is delivered; 0 for never.
	again time.Duration
	// waitsOut: a partition delays it (as a retransmission would) rather than losing it.
	waitsOut bool
	verdict  Verdict
}

func (n *Network) plan(m *Message) plan {
	n.mu.Lock()
	l := n.linkLocked(m.From, m.To)
	l.sent++
	r := random.New(n.seed, l.name, l.sent)
	w, hook := n.weather, n.hook
	n.mu.Unlock()

	p := plan{delay: r.Between(w.DelayMin, w.DelayMax), waitsOut: r.Chance(0.5)}
	if r.Chance(w.Straggle) {
		p.delay = r.Between(w.DelayMax, w.StraggleMax)
	}
	p.lost = r.Chance(w.Loss)
	if r.Chance(w.Duplicate) {
		p.again = r.Between(time.Millisecond, w.DuplicateMax)
		if r.Chance(0.7) { // most copies come soon; some when nobody remembers
			p.again = r.Between(time.Millisecond, 50*time.Millisecond)
		}
	}
	if m.names() {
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

// carry takes a planned message over its link; false means that it never arrives.
func (n *Network) carry(m *Message, p plan) bool {
	if p.lost {
		n.events.Add("lost        %s", describe{m})
		return false
	}
	if p.verdict.Hold != nil && !n.await(p.verdict.Hold) {
		return false
	}
	if !n.passGate(m.From) || !n.sleep(p.delay) {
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
	return n.passGate(m.To)
}

// passGate waits while the host is paused.
func (n *Network) passGate(host string) bool {
	for {
		n.mu.Lock()
		gate := n.hostLocked(host).gate
		n.mu.Unlock()
		if gate == nil {
			return true
		}
		if !n.await(gate) {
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

func (n *Network) sleep(d time.Duration) bool {
	if d <= 0 {
		return true
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-n.down:
		return false
	}
}

// describe prints a message only when the ring is dumped.
type describe struct{ m *Message }

func (d describe) String() string {
	kind := "request"
	if d.m.Reply {
		kind = "reply"
	}
	if d.m.Copy {
		kind = "copy"
	}
	return fmt.Sprintf("%s→%s %s %s %s", d.m.From, d.m.To, d.m.Method, kind, journal.Brief(d.m.Body))
}
