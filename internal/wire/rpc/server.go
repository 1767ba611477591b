package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/cloudwego/kitex/pkg/endpoint"
	"github.com/cloudwego/kitex/pkg/remote"
	_ "github.com/cloudwego/kitex/pkg/remote/codec/protobuf/encoding/gzip" // registers gzip, which grpc-go clients request
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/grpc"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"
	"github.com/cloudwego/kitex/pkg/rpcinfo"
	"github.com/cloudwego/kitex/pkg/serviceinfo"
	"github.com/cloudwego/kitex/pkg/streaming"
	kitex "github.com/cloudwego/kitex/server"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	seqstatus "github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/stack"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Options configures a server. The zero value selects the defaults.
type Options struct {
	// MaxMessageBytes limits the size of a received message. The default is DefaultMaxMessageBytes.
	MaxMessageBytes int
	// MaxConns limits the open connections; the default is 10,000. At the limit, a new connection
	// evicts others, as described in package connlimit.
	MaxConns int
	// HandshakeTimeout is how long a new connection may take to identify its protocol. The default
	// is 10 s.
	HandshakeTimeout time.Duration
	// Admin is the address that the server gives to clients that ask for the node's admin port:
	// HOST:PORT, or :PORT for the same host. Leave it empty if this server serves the admin API.
	Admin string
	// Relay opens tunnels to other nodes for clients. If it is nil, tunnels are disabled.
	Relay OpenRelay
	// TLS secures the port, and restricts the node-to-node services to callers with a node
	// certificate. Without TLS, any direct caller can use them.
	TLS *tls.Config
	// Guard authorizes calls. If it is nil, all calls are allowed.
	Guard *access.Guard
	// Identity supplies the node's cluster ID, so that the server can reject calls meant for
	// another cluster. If it is nil, the check is skipped.
	Identity frames.Identity
	// Metrics receives the connection counts and the calls that Guard refuses; nil for none.
	Metrics Metrics
	// Ready returns an error while the node is not serving, for grpc.health.v1. If it is nil, the
	// node always reports that it is serving.
	Ready  func() error
	Logger *zap.Logger
}

// Metrics counts what never reaches a service.
type Metrics interface {
	TrackRPCConnections(frames, grpc func() int)
	RejectRPC(endpoint string, login *access.Login, code seqpb.Code)
}

// Server serves until Stop.
type Server struct {
	addr  net.Addr
	trans *transport
	log   *zap.Logger
	// hasNodeCerts is set if the port uses TLS, so that nodes must present certificates.
	hasNodeCerts bool
	ready        func() error
	identity     frames.Identity

	exit chan error
	ran  chan struct{}

	// Streaming calls never end on their own, so Stop ends them by canceling this context.
	streams     context.Context
	stopStreams context.CancelCauseFunc
	calls       *notify.InFlight
	once        sync.Once
	stopErr     error
}

// ErrStopping is the cause with which a stream's context is canceled when the server stops.
var ErrStopping = frames.ErrStopping

// Serve runs the services on ln, which it owns from now on.
func Serve(ln net.Listener, svc Services, o Options) (*Server, error) {
	o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, DefaultMaxMessageBytes)
	o.MaxConns = cmp.Or(o.MaxConns, 10_000)
	o.HandshakeTimeout = cmp.Or(o.HandshakeTimeout, 10*time.Second)
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	ln = tcp.RawIOListener{Listener: tcp.TimeoutListener{Listener: ln}}
	if o.TLS != nil {
		ln = tls.NewListener(ln, o.TLS)
	}
	s := &Server{
		addr: ln.Addr(), log: o.Logger, hasNodeCerts: o.TLS != nil, ready: o.Ready, identity: o.Identity,
		trans: newTransport(o.MaxConns, o.HandshakeTimeout, o.Logger),
		exit:  make(chan error, 1), ran: make(chan struct{}), calls: notify.NewInFlight(),
	}
	s.trans.admin, s.trans.relay = o.Admin, o.Relay
	if o.Metrics != nil {
		o.Metrics.TrackRPCConnections(
			func() int { return int(s.trans.framesConns.Load()) },
			func() int { return int(s.trans.grpcConns.Load()) })
	}
	s.streams, s.stopStreams = context.WithCancelCause(context.Background())
	lim := &limits{maxMessage: o.MaxMessageBytes}
	if svc.Seq != nil {
		s.trans.frames = frames.NewService(svc.Seq, frames.ServiceOptions{
			MaxMessageBytes: o.MaxMessageBytes, Slow: o.HandshakeTimeout, Guard: o.Guard, Identity: o.Identity, Reserve: lim.reserve, Release: lim.release,
			Panicked: func(kind frames.Kind, v any, stack []byte) {
				o.Logger.Error("rpc handler panicked", zap.Uint8("kind", uint8(kind)), zap.Any("panic", v), zap.ByteString("stack", stack))
			},
		})
	}
	if leader, ok := svc.Store.(commitstream.Executor); ok {
		s.trans.commits = s.serveCommits(leader, lim)
	}
	waiting := make(chan struct{})
	k := kitex.NewServer(
		kitex.WithListener(ln),
		kitex.WithTransHandlerFactory(s.trans),
		kitex.WithTransServerFactory(s.trans),
		kitex.WithExitSignal(func() <-chan error {
			close(waiting)
			return s.exit
		}),
		kitex.WithExitWaitTime(time.Millisecond),
		kitex.WithMiddleware(s.middleware(lim, o.Guard, o.Metrics)),
		kitex.WithGRPCUnknownServiceHandler(s.unregistered(newReflection(svc), o.Guard)),
		kitex.WithGRPCMaxConcurrentStreams(maxStreamsPerConn),
		kitex.WithGRPCInitialWindowSize(streamWindowBytes),
		kitex.WithGRPCInitialConnWindowSize(connWindowBytes),
		kitex.WithGRPCMaxHeaderListSize(maxHeaderBytes),
		// Clients may ping at any interval, even between calls. flood.go limits abuse.
		kitex.WithGRPCKeepaliveEnforcementPolicy(grpc.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
		kitex.WithGRPCWriteBufferSize(writeBatchBytes),
		// An idle connection keeps no buffers.
		kitex.WithGRPCReuseWriteBuffer(grpc.ReuseWriteBufferConfig{Enable: true, EnableReuseHTTP2FramerBuffer: true}),
	)
	if err := svc.register(k); err != nil {
		return nil, err
	}
	var runErr error
	go func() {
		runErr = k.Run()
		close(s.ran)
	}()
	// Wait until Kitex has fully started, because it panics if it is stopped during startup.
	for _, started := range []<-chan struct{}{s.trans.booted, waiting} {
		select {
		case <-started:
		case <-s.ran:
			return nil, fmt.Errorf("start rpc server: %w", runErr)
		}
	}
	return s, nil
}

// Addr is where the server listens.
func (s *Server) Addr() net.Addr { return s.addr }

// Stop stops accepting connections, ends the streams, tells clients to disconnect, and waits for
// the calls in flight. If ctx ends first, Stop closes the connections, cancels the handlers'
// contexts, and returns an error.
func (s *Server) Stop(ctx context.Context) error {
	s.once.Do(func() { s.stopErr = s.stop(ctx) })
	return s.stopErr
}

func (s *Server) stop(ctx context.Context) error {
	s.stopStreams(ErrStopping)
	clean := s.trans.stop(ctx)
	s.exit <- nil
	<-s.ran
	s.calls.Close(context.Background())
	if !clean {
		return fmt.Errorf("rpc server stopped with calls in flight: %w", cmp.Or(context.Cause(ctx), context.DeadlineExceeded))
	}
	return nil
}

// middleware authorizes each call, applies the receive limits, ends streams when the server stops,
// and converts errors to gRPC statuses.
func (s *Server) middleware(lim *limits, guard *access.Guard, metrics Metrics) endpoint.Middleware {
	return func(next endpoint.Endpoint) endpoint.Endpoint {
		return func(ctx context.Context, req, resp any) error {
			// Kitex starts a goroutine for nearly every call. In BenchmarkCallCost, this saves a fifth of a gRPC call's CPU time.
			stack.Grow()
			if !s.calls.Enter() {
				return encodeStatus(ErrStopping).Err()
			}
			defer s.calls.Leave()
			ri := rpcinfo.GetRPCInfo(ctx)
			end, err := beginCallOf(ctx, ri.Invocation().MethodName())
			if err != nil {
				return err
			}
			defer end()
			if err := s.requireNode(ctx, ri.Invocation().ServiceName()); err != nil {
				return encodeStatus(err).Err()
			}
			args, ok := req.(*streaming.Args) // Kitex passes every gRPC call as a stream
			if !ok {
				return status.Errorf(codes.Internal, "a %T instead of a stream", req)
			}
			conn, err := nphttp2.GetServerConn(args.Stream) //nolint:staticcheck // nothing else gives the status of a stream
			if err != nil {
				return encodeStatus(err).Err()
			}
			matchCompression(ri)
			ctx, allowed, err := admit(ctx, guard, ri)
			// If the caller reached the wrong cluster, report that instead of a misleading login
			// error.
			if err = cmp.Or(s.checkCluster(ctx, ri.Invocation().ServiceName(), args.Stream), err); err != nil {
				markRejected(ctx)
				if metrics != nil {
					metrics.RejectRPC(endpointOf(ri), access.LoginOf(ctx), seqstatus.CodeOf(err))
				}
				return encodeStatus(err).Err()
			}
			markAuthorized(ctx)
			mode := ri.Invocation().MethodInfo().StreamingMode()
			once := mode != serviceinfo.StreamingClient && mode != serviceinfo.StreamingBidirectional
			args.Stream = &limitedStream{Stream: args.Stream, conn: conn, ri: ri, limits: lim, once: once}
			if repeatsText[ri.Invocation().ServiceName()] {
				args.Stream = validTextStream{args.Stream}
			}
			switch mode {
			case serviceinfo.StreamingUnary, serviceinfo.StreamingNone:
			default:
				held, done := access.LoginOf(ctx).Hold(ctx, allowed)
				defer done()
				c, cancel := context.WithCancelCause(held)
				unhook := context.AfterFunc(s.streams, func() { cancel(context.Cause(s.streams)) })
				defer cancel(nil)
				defer unhook()
				ctx = c
			}
			err = next(ctx, req, resp)
			if err == nil {
				return nil
			}
			err = cancelReason(ctx, err)
			s.logFailure(ri, err)
			return encodeStatus(err).Err()
		}
	}
}

// matchCompression compresses a reply only if the request was compressed. Kitex would otherwise
// compress for every client that accepts compression.
func matchCompression(ri rpcinfo.RPCInfo) {
	if remote.GetRecvCompressor(ri) == "" {
		if ink, ok := ri.Invocation().(rpcinfo.InvocationSetter); ok {
			ink.SetExtra("send-compressor", "")
		}
	}
}

// unregistered returns the handler for methods without generated code: health, reflection and
// unknown methods.
func (s *Server) unregistered(r *reflection, guard *access.Guard) func(context.Context, string, streaming.Stream) error {
	lim := &limits{maxMessage: reflectionRequestMax}
	return func(ctx context.Context, method string, stream streaming.Stream) error {
		ri := rpcinfo.GetRPCInfo(ctx)
		health := ri.Invocation().ServiceName() == healthService
		if method != reflectionMethod && !health {
			return s.unknownMethod(method)
		}
		if !s.calls.Enter() {
			return encodeStatus(ErrStopping).Err()
		}
		defer s.calls.Leave()
		end, err := beginCallOf(ctx, ri.Invocation().MethodName())
		if err != nil {
			return err
		}
		defer end()
		conn, err := nphttp2.GetServerConn(stream) //nolint:staticcheck // as above
		if err != nil {
			return encodeStatus(err).Err()
		}
		matchCompression(ri)
		limited := &limitedStream{Stream: stream, conn: conn, ri: ri, limits: lim, once: health}
		if health {
			return s.serveHealth(ctx, method, r.services, limited)
		}
		if ctx, _, err = admit(ctx, guard, ri); err != nil {
			markRejected(ctx)
			return encodeStatus(err).Err()
		}
		markAuthorized(ctx)
		return r.serve(ctx, s.streams, limited)
	}
}

// unknownMethod returns UNIMPLEMENTED, as gRPC specifies. Kitex would return CANCELLED.
func (s *Server) unknownMethod(method string) error {
	if s.trans.admin != "" {
		return status.Errorf(codes.Unimplemented, "this port does not serve %s: it is for clients, and administration is at %s", method, s.trans.admin)
	}
	return status.Errorf(codes.Unimplemented, "this port does not serve %s: see proto/ for what it does; clients talk to an AllocSvr", method)
}

// logFailure logs a handler's panic, whose details are not sent to the caller.
func (s *Server) logFailure(ri rpcinfo.RPCInfo, err error) {
	if panicked, v := ri.Stats().Panicked(); panicked {
		s.log.Error("rpc handler panicked", zap.String("method", ri.Invocation().MethodName()), zap.Any("panic", v), zap.Error(err))
	}
}
