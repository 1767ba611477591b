package storesvr

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// A wire is an in-memory Raft transport. Like the TCP transport, it performs a handshake with each
// peer process before the first request.
type wire struct {
	raft.Transport
	g  *group
	id string

	mu   sync.Mutex
	host raftnet.Host
	// peer processes that have completed the handshake, by address
	met       map[string]raftnet.Host
	heartbeat func(raft.RPC)
}

var errUnreachable = errors.New("nobody answers")

func (w *wire) SetHost(h raftnet.Host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.host = h
}

func (w *wire) speaker() raftnet.Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.host
}

func (w *wire) at(addr string) raftnet.Host {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	for id, peer := range w.g.wires {
		if raftAddr(id) == addr && !w.g.cut[id] && !w.g.cut[w.id] {
			return peer.speaker()
		}
	}
	return nil
}

func (w *wire) Visit(node, addr string) (p raftnet.Preamble, err error) {
	own, peer := w.speaker(), w.at(addr)
	if own == nil || peer == nil {
		return p, errUnreachable
	}
	said := own.Preamble(node)
	said.To = node
	p, _ = raftnet.Answer(peer, said)
	return p, own.Meet(p)
}

func (w *wire) connect(to raft.ServerAddress) error {
	peer := w.at(string(to))
	w.mu.Lock()
	known := peer != nil && w.met[string(to)] == peer
	w.mu.Unlock()
	if known {
		return nil
	}
	if _, err := w.Visit(w.speaker().NodeAt(string(to)), string(to)); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.met[string(to)] = peer
	return nil
}

func (w *wire) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if err := w.connect(to); err != nil {
		return err
	}
	time.Sleep(w.g.roundTrip)
	if w.g.likeTCP && logwriter.IsHeartbeat(q) {
		return w.sendHeartbeat(string(id), q, r)
	}
	return w.Transport.AppendEntries(id, to, q, r)
}

func (w *wire) SetHeartbeatHandler(handle func(raft.RPC)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.heartbeat = handle
}

func (w *wire) heartbeatHandler() func(raft.RPC) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.heartbeat
}

func (w *wire) sendHeartbeat(to string, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	w.g.mu.Lock()
	peer := w.g.wires[to]
	w.g.mu.Unlock()
	if peer == nil {
		return errUnreachable
	}
	reply := make(chan raft.RPCResponse, 1)
	peer.heartbeatHandler()(raft.RPC{Command: q, RespChan: reply})
	select {
	case a := <-reply:
		if a.Error == nil {
			*r = *a.Response.(*raft.AppendEntriesResponse)
		}
		return a.Error
	case <-time.After(raftnet.IOTimeout):
		return errUnreachable
	}
}

func (w *wire) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if err := w.connect(to); err != nil {
		return nil, err
	}
	p, err := w.Transport.AppendEntriesPipeline(id, to)
	if err != nil || w.g.roundTrip == 0 {
		return p, err
	}
	return delayPipeline(p, w.g.roundTrip), nil
}

func (w *wire) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if err := w.connect(to); err != nil {
		return err
	}
	return w.Transport.RequestVote(id, to, q, r)
}

func (w *wire) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if err := w.connect(to); err != nil {
		return err
	}
	return w.Transport.(raft.WithPreVote).RequestPreVote(id, to, q, r)
}

func (w *wire) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := w.connect(to); err != nil {
		return err
	}
	return w.Transport.InstallSnapshot(id, to, q, r, data)
}

func (w *wire) Close() error {
	if c, ok := w.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
