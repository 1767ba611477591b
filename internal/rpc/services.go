package rpc

import (
	"context"
	"sync"

	kitex "github.com/cloudwego/kitex/client"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/admin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/peer"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/sets"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/store"
	syncpb "github.com/seqsvr/seqsvr/proto/gen/seqpb/sync"
)

// The generated calls of each service. Those with one reply are what the connections
// have; streams get an end of their own here.
type (
	seqCalls      = seq.Calls
	storeCalls    = store.Calls
	setsCalls     = sets.Calls
	syncCalls     = syncpb.Calls
	peerCalls     = peer.Calls
	adminCalls    = admin.Calls
	setAdminCalls = setadmin.Calls
)

// SeqConn calls the Seq service of one AllocSvr over gRPC, as clients in other
// languages do; the SDK has lean frames for that (package frames).
type SeqConn struct {
	*link
	*seqCalls
}

// Seq prepares a connection; the first call opens it. addr is host:port.
func (d Dialer) Seq(addr string) (*SeqConn, error) {
	l, c, err := connect(d, addr, false, seq.NewServiceInfo())
	return &SeqConn{l, seq.NewCalls(c)}, err
}

// WatchRoutes streams until ctx ends, Close of the stream or of the connection.
func (c *SeqConn) WatchRoutes(ctx context.Context, q *seqpb.RoutesRequest) (*Watch[seqpb.RouteTable], error) {
	return watch(ctx, c.link, "WatchRoutes", c.seqCalls.WatchRoutes, q)
}

// WatchKeys streams until ctx ends, Close of the stream or of the connection.
func (c *SeqConn) WatchKeys(ctx context.Context, q *seqpb.WatchKeysRequest) (*Watch[seqpb.KeyValues], error) {
	return watch(ctx, c.link, "WatchKeys", c.seqCalls.WatchKeys, q)
}

// SyncConn calls the Sync service of one AllocSvr.
type SyncConn struct {
	*link
	*syncCalls
}

// Sync is as Seq.
func (d Dialer) Sync(addr string) (*SyncConn, error) {
	l, c, err := connect(d, addr, false, syncpb.NewServiceInfo())
	return &SyncConn{l, syncpb.NewCalls(c)}, err
}

// StoreConn calls the Store service of one StoreSvr.
type StoreConn struct {
	*link
	*storeCalls
}

// Store is as Seq.
func (d Dialer) Store(addr string) (*StoreConn, error) {
	l, c, err := connect(d, addr, false, store.NewServiceInfo())
	return &StoreConn{l, store.NewCalls(c)}, err
}

// Session opens the session stream. It ends with ctx, with CloseSend once the
// server has ended it too and Recv has said so, or with the connection.
func (c *StoreConn) Session(ctx context.Context) (*SessionStream, error) {
	s, life, err := openStream(ctx, c.link, "Session", c.storeCalls.Session)
	if err != nil {
		return nil, err
	}
	life.resetWhenDone(func() error { _, err := s.Recv(); return err })
	return &SessionStream{life: life, s: s}, nil
}

// SessionStream is the AllocSvr's end of a session. One goroutine may send
// while another receives; sends are put in order here.
type SessionStream struct {
	life *lifetime
	s    store.Store_SessionClient
	mu   sync.Mutex
}

func (s *SessionStream) Send(m *seqpb.SessionUp) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.s.Send(m); err != nil {
		return classify("Session", s.life.addr, err, s.life.ctx.Err())
	}
	return nil
}

func (s *SessionStream) Recv() (m *seqpb.SessionDown, err error) {
	err = s.life.receive(func() error { m, err = s.s.Recv(); return err })
	if err != nil {
		return nil, err
	}
	return m, nil
}

func (s *SessionStream) CloseSend() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.s.Close()
}

// WarmSession has the codec learn what it learns of a type at its first message: it
// copies a table of 1.5 MB for each. These are the types that an AllocSvr needs until it
// serves, and those of the first call to it, in this order: it does so beside the rest of
// its start.
func WarmSession() {
	for _, m := range []interface{ Unmarshal([]byte) error }{&seqpb.SessionUp{}, &seqpb.SessionDown{}, &seqpb.AllocRequest{}, &seqpb.AllocReply{}} {
		_ = m.Unmarshal(nil) // an empty message is a valid one
	}
}

// SetsConn calls the Sets service of one StoreSvr.
type SetsConn struct {
	*link
	*setsCalls
}

// Sets is as Seq.
func (d Dialer) Sets(addr string) (*SetsConn, error) {
	l, c, err := connect(d, addr, false, sets.NewServiceInfo())
	return &SetsConn{l, sets.NewCalls(c)}, err
}

// PeerConn calls the Peer service of one AllocSvr.
type PeerConn struct {
	*link
	*peerCalls
}

// Peer is as Seq.
func (d Dialer) Peer(addr string) (*PeerConn, error) {
	l, c, err := connect(d, addr, true, peer.NewServiceInfo())
	return &PeerConn{l, peer.NewCalls(c)}, err
}

// AdminConn calls the services Admin and SetAdmin of any node.
type AdminConn struct {
	*link
	*adminCalls
	*setAdminCalls
	// Admin and SetAdmin make calls with one reply by their names, for who passes them on.
	Admin, SetAdmin kitex.Client
}

// Admin is as Seq.
func (d Dialer) Admin(addr string) (*AdminConn, error) {
	l, a, err := connect(d, addr, true, admin.NewServiceInfo())
	if err != nil {
		return nil, err
	}
	s, err := l.carry(setadmin.NewServiceInfo())
	return &AdminConn{l, admin.NewCalls(a), setadmin.NewCalls(s), a, s}, err
}

// Backup streams the Set's state.
func (c *AdminConn) Backup(ctx context.Context, q *seqpb.BackupRequest) (*Watch[seqpb.BackupChunk], error) {
	return watch(ctx, c.link, "Backup", c.adminCalls.Backup, q)
}

// Drain streams its progress.
func (c *AdminConn) Drain(ctx context.Context, q *seqpb.DrainRequest) (*Watch[seqpb.DrainProgress], error) {
	return watch(ctx, c.link, "Drain", c.adminCalls.Drain, q)
}
