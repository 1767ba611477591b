package rpc

import (
	"context"
	"io"
	"sync"

	kitex "github.com/cloudwego/kitex/client"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/admin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/control"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/peer"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/sets"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/store"
	syncpb "github.com/seqsvr/seqsvr/proto/gen/seqpb/sync"
)

// These aliases give each service's generated client a distinct name, so that it can be embedded.
type (
	seqCalls      = seq.Calls
	storeCalls    = store.Calls
	setsCalls     = sets.Calls
	syncCalls     = syncpb.Calls
	peerCalls     = peer.Calls
	adminCalls    = admin.Calls
	setAdminCalls = setadmin.Calls
	controlCalls  = control.Calls
)

// SeqConn calls the Seq service of one AllocSvr over gRPC, as clients in other languages do. The
// SDK uses package frames instead.
type SeqConn struct {
	*link
	*seqCalls
}

// Seq returns a client for the Seq service at addr (host:port). The first call opens the
// connection.
func (d Dialer) Seq(addr string) (*SeqConn, error) {
	l, c, err := connect(d, addr, false, seq.NewServiceInfo())
	return &SeqConn{l, seq.NewCalls(c)}, err
}

// WatchRoutes streams route changes until ctx ends, or the stream or the connection is closed.
func (c *SeqConn) WatchRoutes(ctx context.Context, q *seqpb.RoutesRequest) (*Watch[seqpb.RouteTable], error) {
	return watch(ctx, c.link, "WatchRoutes", c.seqCalls.WatchRoutes, q)
}

// WatchKeys streams key values until ctx ends, or the stream or the connection is closed.
func (c *SeqConn) WatchKeys(ctx context.Context, q *seqpb.WatchKeysRequest) (*Watch[seqpb.KeyValues], error) {
	return watch(ctx, c.link, "WatchKeys", c.seqCalls.WatchKeys, q)
}

// SyncConn calls the Sync service of one AllocSvr.
type SyncConn struct {
	*link
	*syncCalls
}

// Sync returns a client for the Sync service at addr, which connects on first use.
func (d Dialer) Sync(addr string) (*SyncConn, error) {
	l, c, err := connect(d, addr, false, syncpb.NewServiceInfo())
	return &SyncConn{l, syncpb.NewCalls(c)}, err
}

// StoreConn calls the Store service of one StoreSvr.
type StoreConn struct {
	*link
	*storeCalls
}

// Store returns a client for the Store service at addr, which connects on first use.
func (d Dialer) Store(addr string) (*StoreConn, error) {
	d.TLS = certs.WithoutPools(d.TLS)
	l, c, err := connect(d, addr, false, store.NewServiceInfo())
	return &StoreConn{l, store.NewCalls(c)}, err
}

// Session opens the AllocSvr's session stream to the store. The stream lasts until ctx ends, the
// connection is closed, or Recv reports that the server has ended it.
func (c *StoreConn) Session(ctx context.Context) (*SessionStream, error) {
	open := func(ctx context.Context, _ any) (store.Store_SessionClient, error) { return c.storeCalls.Session(ctx) }
	w, err := watch(ctx, c.link, "Session", open, nil)
	if err != nil {
		return nil, err
	}
	return &SessionStream{Watch: w, s: w.stream.(store.Store_SessionClient)}, nil
}

// SessionStream is the AllocSvr's end of a session. One goroutine may receive while others send;
// sends are serialized.
type SessionStream struct {
	*Watch[seqpb.SessionDown]
	s  store.Store_SessionClient
	mu sync.Mutex
}

func (s *SessionStream) Send(m *seqpb.SessionUp) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.s.Send(m); err != nil {
		return classify("Session", s.link.addr, err, s.ctx.Err())
	}
	return nil
}

func (s *SessionStream) CloseSend() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.s.Close()
}

// WarmSession initializes the protobuf codec for session and allocation messages ahead of their
// first use. An AllocSvr calls it at startup, because initializing each message type copies 1.5 MB.
func WarmSession() {
	for _, m := range []interface{ Unmarshal([]byte) error }{&seqpb.SessionUp{}, &seqpb.SessionDown{}, &seqpb.AllocRequest{}, &seqpb.AllocReply{}} {
		_ = m.Unmarshal(nil)
	}
}

// SetsConn calls the Sets service of one StoreSvr.
type SetsConn struct {
	*link
	*setsCalls
}

// Sets returns a client for the Sets service at addr, which connects on first use.
func (d Dialer) Sets(addr string) (*SetsConn, error) {
	d.TLS = certs.WithoutPools(d.TLS)
	l, c, err := connect(d, addr, false, sets.NewServiceInfo())
	return &SetsConn{l, sets.NewCalls(c)}, err
}

// PeerConn calls the Peer service of one AllocSvr.
type PeerConn struct {
	*link
	*peerCalls
}

// Peer returns a client for the Peer service of the node at addr, which connects to the node's
// admin port on first use.
func (d Dialer) Peer(addr string) (*PeerConn, error) {
	l, c, err := connect(d, addr, true, peer.NewServiceInfo())
	return &PeerConn{l, peer.NewCalls(c)}, err
}

// AdminConn calls the services Admin, SetAdmin and Control of any node.
type AdminConn struct {
	*link
	*adminCalls
	*setAdminCalls
	*controlCalls
	// Admin, SetAdmin and Control are the underlying Kitex clients, which can call a method by its name.
	Admin, SetAdmin, Control kitex.Client
}

// Admin returns a client for the admin services of the node at addr, which connects to the node's
// admin port on first use.
func (d Dialer) Admin(addr string) (*AdminConn, error) {
	l, a, err := connect(d, addr, true, admin.NewServiceInfo())
	if err != nil {
		return nil, err
	}
	s, err := l.carry(setadmin.NewServiceInfo())
	if err != nil {
		return nil, err
	}
	c, err := l.carry(control.NewServiceInfo())
	if err != nil {
		return nil, err
	}
	return &AdminConn{
		link: l, Admin: a, SetAdmin: s, Control: c,
		adminCalls: admin.NewCalls(a), setAdminCalls: setadmin.NewCalls(s), controlCalls: control.NewCalls(c),
	}, nil
}

// Status asks the node at addr for its status, on a connection that it closes afterwards.
func (d Dialer) Status(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	return Ask(ctx, d.Admin, addr, (*AdminConn).Status, q)
}

// Ask makes one unary call to the node at addr, on a connection that it closes afterwards.
func Ask[C io.Closer, Q, R any](ctx context.Context, dial func(addr string) (C, error), addr string, call func(C, context.Context, Q) (*R, error), q Q) (*R, error) {
	conn, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return call(conn, ctx, q)
}

// Backup streams the Set's state.
func (c *AdminConn) Backup(ctx context.Context, q *seqpb.BackupRequest) (*Watch[seqpb.BackupChunk], error) {
	return watch(ctx, c.link, "Backup", c.adminCalls.Backup, q)
}

// Drain starts a drain and streams its progress.
func (c *AdminConn) Drain(ctx context.Context, q *seqpb.DrainRequest) (*Watch[seqpb.DrainProgress], error) {
	return watch(ctx, c.link, "Drain", c.adminCalls.Drain, q)
}
