package network

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// raftTimeout is the timeout of a Raft RPC. The request may still arrive afterward.
const raftTimeout = 500 * time.Millisecond

// diskTimeout is how long an RPC waits while the peer works on it, as the real transport does.
const diskTimeout = raftnet.IOTimeout

// heldTimeout is how long an RPC waits from the moment that a hook holds its reply. The real transport waits
// even longer, so a reply can arrive after an election.
const heldTimeout = 2 * time.Second

// raftTransport delivers each request to the peer's consumer channel, like raft.InmemTransport, but
// through the simulated network. Requests are copied.
type raftTransport struct {
	net      *Network
	proc     *Process
	addr     raft.ServerAddress
	consumer chan raft.RPC

	mu   sync.Mutex
	host raftnet.Host
	// heartbeat answers heartbeats beside the consumer, which may be waiting for the disk.
	heartbeat func(raft.RPC)
	// The met map holds the peers with which the connection handshake has been completed.
	met map[*Process]bool
}

func NewRaftTransport(n *Network, p *Process, addr string) *raftTransport {
	return &raftTransport{net: n, proc: p, addr: raft.ServerAddress(addr), consumer: make(chan raft.RPC, 64), met: map[*Process]bool{}}
}

// SetHost sets the handler for connection handshakes. It implements raftnet.Introducer.
func (t *raftTransport) SetHost(h raftnet.Host) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.host = h
}

func (t *raftTransport) speaker() raftnet.Host {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.host
}

// A visit is a handshake-only request, which a store sends to learn a peer's identity.
type visit struct{ node string }

func (t *raftTransport) Visit(node, addr string) (p raftnet.Preamble, err error) {
	err = raftCall(t, raft.ServerAddress(addr), "visit", &visit{node}, nil, raftTimeout, &p)
	return p, err
}

// meet performs the connection handshake on first contact with a peer, or when Visit asks for one.
func (t *raftTransport) meet(peer *Process, at *raftTransport, args any) (p raftnet.Preamble, err error) {
	v, visits := args.(*visit)
	t.mu.Lock()
	known := t.met[peer]
	t.mu.Unlock()
	if known && !visits {
		return p, nil
	}
	own, theirs := t.speaker(), at.speaker()
	if own == nil || theirs == nil {
		return p, ErrRefused
	}
	said := own.Preamble(peer.Host)
	if visits {
		said.To = v.node
	}
	p, _ = raftnet.Answer(theirs, said)
	if err := own.Meet(p); err != nil {
		return p, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.met[peer] = true
	return p, nil
}

func (t *raftTransport) Close() error                  { return nil }
func (t *raftTransport) Consumer() <-chan raft.RPC     { return t.consumer }
func (t *raftTransport) LocalAddr() raft.ServerAddress { return t.addr }
func (t *raftTransport) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte {
	return []byte(a)
}
func (t *raftTransport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

func (t *raftTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heartbeat = handle
}

// serve passes a request to Raft and waits for the reply. It returns false if the process dies first.
func (t *raftTransport) serve(request any, data []byte) (response raft.RPCResponse, ok bool) {
	reply := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{Command: request, RespChan: reply}
	if data != nil {
		rpc.Reader = bytes.NewReader(data)
	}
	t.mu.Lock()
	heartbeat := t.heartbeat
	t.mu.Unlock()
	consumer := t.consumer
	if q, ok := request.(*raft.AppendEntriesRequest); ok && heartbeat != nil && q.PrevLogEntry == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0 {
		heartbeat(rpc)
		consumer = nil
	}
	for {
		select {
		case consumer <- rpc:
			consumer = nil
		case response = <-reply:
			return response, t.proc.ctx.Err() == nil
		case <-t.proc.ctx.Done():
			return response, false
		case <-t.net.down:
			return response, false
		}
	}
}

func (t *raftTransport) AppendEntries(_ raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return raftCall(t, to, "append", copyAppend(args), nil, raftTimeout, resp)
}

func copyAppend(args *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	c := *args
	c.Entries = make([]*raft.Log, len(args.Entries))
	for i, l := range args.Entries {
		e := *l
		e.Data = bytes.Clone(l.Data)
		e.Extensions = bytes.Clone(l.Extensions)
		c.Entries[i] = &e
	}
	return &c
}

func (t *raftTransport) RequestVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	c := *args
	return raftCall(t, to, "vote", &c, nil, raftTimeout, resp)
}

func (t *raftTransport) RequestPreVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	c := *args
	return raftCall(t, to, "pre-vote", &c, nil, raftTimeout, resp)
}

func (t *raftTransport) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	c := *args
	return raftCall(t, to, "timeout-now", &c, nil, raftTimeout, resp)
}

func (t *raftTransport) InstallSnapshot(_ raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	all, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	c := *args
	return raftCall(t, to, "snapshot", &c, all, 10*raftTimeout, resp)
}

func raftCall[R any](t *raftTransport, to raft.ServerAddress, what string, args any, data []byte, timeout time.Duration, resp *R) error {
	return raftExchange(t, to, what, args, timeout, resp, func(at *raftTransport) (raft.RPCResponse, bool) { return at.serve(args, data) })
}

// raftExchange carries a request to the peer, calls serve there, and carries the reply back.
func raftExchange[R any](
	t *raftTransport, to raft.ServerAddress, what string, args any, timeout time.Duration, resp *R,
	serve func(at *raftTransport) (raft.RPCResponse, bool),
) error {
	n := t.net
	if t.proc.ctx.Err() != nil {
		return ErrReset
	}
	m := &Message{From: t.proc.Host, To: hostOf(string(to)), Addr: string(to), Method: "Raft " + what, Body: args}
	flight := n.plan(m)
	done := make(chan answer[*R], 1)
	timer, deadline := time.NewTimer(timeout), time.Now().Add(timeout)
	defer timer.Stop()
	ok := n.spawn(func() {
		if !n.carry(m, flight) {
			return
		}
		peer := n.lookup(string(to))
		var at *raftTransport
		if peer != nil {
			at, _ = service[*raftTransport](peer)
		}
		if at == nil {
			if n.sleep(flight.delay) {
				done <- answer[*R]{err: ErrRefused}
			}
			return
		}
		p, err := t.meet(peer, at, args)
		if err != nil {
			done <- answer[*R]{err: err}
			return
		}
		if r, ok := any(&p).(*R); ok {
			back := &Message{From: m.To, To: m.From, Method: m.Method, Reply: true, Body: r}
			if n.carry(back, n.plan(back)) {
				done <- answer[*R]{reply: r}
			}
			return
		}
		extend := func(d time.Duration) {
			if timer.Stop() {
				timer.Reset(d)
			}
		}
		left := time.Until(deadline)
		extend(max(left, diskTimeout))
		a, served := serve(at)
		extend(left)
		if !served {
			return
		}
		back := &Message{From: m.To, To: m.From, Method: m.Method, Reply: true, Body: a.Response}
		flight := n.plan(back)
		if flight.verdict.Hold != nil {
			extend(heldTimeout)
		}
		if !n.carry(back, flight) {
			return
		}
		r, isReply := a.Response.(*R)
		switch {
		case a.Error != nil:
			done <- answer[*R]{err: a.Error}
		case !isReply:
			done <- answer[*R]{err: fmt.Errorf("simulated network: raft answered %T", a.Response)}
		default:
			done <- answer[*R]{reply: r}
		}
	})
	if !ok {
		return ErrReset
	}
	select {
	case a := <-done:
		if a.err != nil {
			return a.err
		}
		*resp = *a.reply
		return nil
	case <-timer.C:
		return ErrTimeout
	case <-t.proc.ctx.Done():
		return ErrReset
	case <-n.down:
		return ErrReset
	}
}

var (
	_ logwriter.Network  = (*raftTransport)(nil)
	_ raftnet.Introducer = (*raftTransport)(nil)
)
