package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
)

// StoreConfig configures a Store.
type StoreConfig struct {
	storesvr.Config
	// Dir is the data directory.
	Dir string
	// RaftListen is the address to open for Raft.
	RaftListen string
	// RPC and HTTP are open listeners; HTTP may be nil. StartStore takes ownership of both, even if
	// it fails.
	RPC, HTTP net.Listener
	// OnRaft, if set, is called with the Raft listen address before Raft starts.
	OnRaft          func(net.Addr)
	MaxMessageBytes int
	Pprof           bool
	// HTTPAllowedHosts are additional names for the HTTP port; *.example.com matches all subdomains.
	HTTPAllowedHosts []string
	// LogDelay, if set, names a file that delays Raft log writes, for tests of slow disks. See
	// durable.DelayWrites.
	LogDelay string
}

// Store is a running StoreSvr with its ports.
type Store struct {
	*storesvr.Node
	admin *storeAdmin
	rpc   *rpc.Server
	http  *httpd.Server
	log   *zap.Logger
}

// StartStore opens the data directory and starts a StoreSvr.
func StartStore(cfg StoreConfig) (_ *Store, err error) {
	s := &Store{}
	var undo undo
	defer func() {
		if err != nil {
			undo.run()
		}
		if errors.Is(err, syscall.ENOSPC) { // The binaries repeat such a start.
			cfg.DeleteOldestBackup(cfg.Dir)
		}
	}()
	undo.add(func() { closeAll(cfg.RPC, cfg.HTTP) })
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	s.log = cfg.Logger
	cfg.Guard = access.NewGuard()
	as := dialerOf(cfg.Certs)
	identity := &storeIdentity{}
	as.Token = cfg.Guard.Key
	toSets := as // This copy sends no cluster ID, because the Sets service checks the ID itself.
	as.Cluster = identity
	cfg.Probe = prober{as}.probe
	cfg.Certs.KeepCovering(cfg.RPCAddr, cfg.HTTPAddr)
	cfg.DialAdmin = func(addr string) (admin.Conn, error) { return as.Admin(addr) }
	cfg.DialAlloc = func(addr string) (admin.AllocConn, error) { return as.Peer(addr) }
	cfg.DialSets = func(addr string) (moves.Conn, error) { return toSets.Sets(addr) }
	st, err := storesvr.OpenDisk(cfg.Dir, cfg.Config)
	if err != nil {
		return nil, err
	}
	if cfg.LogDelay != "" {
		cfg.Logger.Warn("Raft log writes are delayed by the duration in this file: for tests only", zap.String("file", cfg.LogDelay))
		st = durable.DelayWrites(st, cfg.LogDelay)
	}
	tr, err := storesvr.NewTransport(cfg.Config, cfg.RaftListen)
	if err != nil {
		return nil, errors.Join(err, st.Close())
	}
	if cfg.OnRaft != nil {
		cfg.OnRaft(tr.Listens())
	}
	if s.Node, err = storesvr.Start(cfg.Config, st, tr); err != nil {
		return nil, err
	}
	undo.add(s.Node.Kill)
	identity.node.Store(s.Node)
	s.admin = &storeAdmin{Service: s.Admin(), node: s.Node, id: cfg.ID, conns: leaderconn.New(as.Admin)}
	undo.add(s.admin.conns.Close)
	if s.rpc, err = rpc.Serve(cfg.RPC, rpc.Services{
		Seq: s.Leader().Routes(), Store: s.Leader(), Admin: s.admin, Sets: s.Moves(), SetAdmin: s.admin, Control: s.admin,
	}, rpc.Options{MaxMessageBytes: cfg.MaxMessageBytes, TLS: portTLS(cfg.Certs, rpc.ALPN), Guard: cfg.Guard, Identity: identity, Logger: cfg.Logger}); err != nil {
		return nil, err
	}
	if cfg.HTTP != nil {
		undo.add(func() { stopNow(s.rpc.Stop) })
		if s.http, err = httpd.Serve(cfg.HTTP, httpd.Config{
			Ready: s.Ready, Collectors: []prometheus.Collector{s.Collector()}, Pprof: cfg.Pprof, Guard: cfg.Guard,
			Hosts: httpd.Hosts{Advertised: cfg.HTTPAddr, Allowed: cfg.HTTPAllowedHosts, Certs: cfg.Certs},
			TLS:   portTLS(cfg.Certs, httpd.ALPN), Logger: cfg.Logger,
			Targets: (&targetFinder{dialer: as, routes: s.routes}).find,
		}); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// storeIdentity looks up the cluster ID lazily, so that dialers can be created before the store has
// started.
type storeIdentity struct{ node atomic.Pointer[storesvr.Node] }

func (i *storeIdentity) ClusterID() string {
	if n := i.node.Load(); n != nil {
		return n.ClusterID()
	}
	return ""
}

// NodeName returns a placeholder that is not a valid node name. A store may share its real name
// with an AllocSvr, and callers must not confuse the two.
func (*storeIdentity) NodeName() string { return "a StoreSvr" }

func (i *storeIdentity) Provisional() bool {
	n := i.node.Load()
	return n == nil || n.Leader().Routes().Provisional()
}

// routes returns the route table as this store knows it.
func (s *Store) routes(ctx context.Context) (*router.Table, error) {
	reply, err := s.Leader().Routes().GetRoutes(ctx, &seqpb.RoutesRequest{})
	if err != nil {
		return nil, err
	}
	delta, err := router.ParseDelta(reply)
	if err != nil {
		return nil, err
	}
	return router.FromDelta(delta)
}

// Stop transfers leadership, stops the store and closes the ports.
func (s *Store) Stop(ctx context.Context) error {
	err := s.Node.Stop(ctx)
	err = errors.Join(err, closePorts(ctx, s.rpc.Stop))
	s.admin.conns.Close()
	if s.http != nil {
		err = errors.Join(err, closePorts(ctx, s.http.Stop))
	}
	return err
}

// Kill stops the store as a crash would.
func (s *Store) Kill() {
	stopNow(s.rpc.Stop)
	s.Node.Kill()
	s.admin.conns.Close()
	if s.http != nil {
		stopNow(s.http.Stop)
	}
}
