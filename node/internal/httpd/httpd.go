// Package httpd is a node's HTTP server. It serves liveness, readiness, metrics, the version,
// optional profiles, and an API handler supplied by the caller.
//
// It is meant for operator and backend networks, not for the public internet.
package httpd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"regexp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/certs/expiry"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// Config configures a Server.
type Config struct {
	// Ready returns nil if the node is serving, and otherwise the reason why it is not.
	Ready func() error
	// Collectors are the node's metrics. Those of the process, the Go runtime and the certificates are added.
	Collectors []prometheus.Collector
	// Targets, if not nil, lists the nodes that Prometheus should scrape.
	Targets func(context.Context) ([]TargetGroup, error)
	Pprof   bool
	// Hosts lists the host names that requests for metrics and profiles may use.
	Hosts Hosts
	// Guard authorizes requests. If it is nil, all requests are allowed.
	Guard *access.Guard
	// API, if not nil, serves all other paths. It must do its own authorization.
	API http.Handler
	// TLS enables HTTPS if it is not nil.
	TLS    *tls.Config
	Logger *zap.Logger
}

// Server serves until Stop.
type Server struct {
	addr  net.Addr
	http  *http.Server
	done  chan struct{}
	conns *connlimit.Crowd
}

// ALPN is the TLS protocol name of HTTP/1.1.
const ALPN = "http/1.1"

// These limits protect the server from slow or abusive peers.
const (
	readTimeout    = 10 * time.Second
	writeTimeout   = 60 * time.Second // the default CPU profile takes 30 s
	idleTimeout    = 2 * time.Minute
	maxHeaderBytes = 16 << 10
	// An HTTP SDK needs a second connection to a node for a concurrent request or a watch. The first limit thus
	// holds as many clients as the RPC port, where each has one. Idle connections are evicted at either limit.
	connsMax, strangersMax = 20_000, 512
)

// Serve serves on ln, which it owns from now on.
func Serve(ln net.Listener, cfg Config) (*Server, error) {
	h, err := Handler(cfg)
	if err != nil {
		return nil, err
	}
	return ServeHandler(ln, h, cfg.TLS, cfg.Logger), nil
}

// ServeHandler is like Serve, but sends every request to h and adds no routes of its own.
func ServeHandler(ln net.Listener, h http.Handler, secure *tls.Config, log *zap.Logger) *Server {
	log = cmp.Or(log, zap.NewNop())
	// The connection limiter wraps the listener beneath TLS, because net/http must see a *tls.Conn.
	conns := connlimit.New(connlimit.Limits{All: connsMax, Strangers: strangersMax}, log)
	ln = conns.Listener(tcp.RawIOListener{Listener: tcp.TimeoutListener{Listener: ln}})
	if secure != nil {
		ln = tls.NewListener(lingeringListener{ln}, secure)
	}
	s := &Server{addr: ln.Addr(), conns: conns, done: make(chan struct{}), http: &http.Server{
		Handler: withCaller(h), ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			lingering, _ := tcp.Layer[*lingeringConn](c) // It is nil without TLS.
			ctx = context.WithValue(ctx, lingeringKey{}, lingering)
			return context.WithValue(ctx, guestKey{}, connlimit.GuestOf(c))
		},
		MaxHeaderBytes: maxHeaderBytes, ErrorLog: zap.NewStdLog(log.WithOptions(zap.IncreaseLevel(zap.ErrorLevel))),
	}}
	go func() {
		defer close(s.done)
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			log.Error("admin http server ended", zap.Error(err))
		}
	}()
	return s
}

type guestKey struct{}

// markAuthorized marks an authorized request's connection as active, so that it is evicted later
// than idle ones.
func markAuthorized(ctx context.Context, user string) {
	if g, _ := ctx.Value(guestKey{}).(*connlimit.Guest); g != nil {
		g.ActiveFor(user)
	}
}

// ServeHTTP answers a request as if it had come in at the server's own port.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.http.Handler.ServeHTTP(w, r) }

func withCaller(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, _ := r.Context().Value(lingeringKey{}).(*lingeringConn); c != nil && r.Close {
			c.lastRequest.Store(true)
		}
		h.ServeHTTP(w, r.WithContext(access.With(r.Context(), certs.CallerOf(r.TLS, r.RemoteAddr))))
	})
}

// Addr returns the listening address.
func (s *Server) Addr() net.Addr { return s.addr }

// Connections returns the number of open connections.
func (s *Server) Connections() int { return s.conns.Len() }

// Stop shuts the server down, and waits for requests in flight until ctx ends.
func (s *Server) Stop(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	<-s.done
	return err
}

// pauses selects the Go runtime's histograms of stop-the-world pauses and scheduler latency.
var pauses = collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sched/(pauses/.*|latencies):seconds$`)}

// Handler returns the server's HTTP handler.
func Handler(cfg Config) (http.Handler, error) {
	reg := prometheus.NewRegistry()
	cs := append([]prometheus.Collector{
		collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(pauses)),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		buildMetric(),
		expiry.Collector(cfg.Hosts.Certs),
	}, cfg.Collectors...)
	for _, c := range cs {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}
	mux := http.NewServeMux()
	for _, r := range routes(cfg, reg) {
		mux.Handle(r.pattern, Guarded(cfg.Guard, r.pattern, r.serve, refuse))
	}
	if cfg.API != nil {
		mux.Handle("/", cfg.API)
	}
	return mux, nil
}

type route struct {
	pattern string
	serve   http.HandlerFunc
}

func routes(cfg Config, reg *prometheus.Registry) []route {
	all := []route{
		{"GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }},
		{"GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
			if cfg.Ready != nil {
				if err := cfg.Ready(); err != nil {
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
					return
				}
			}
			fmt.Fprintln(w, "ok")
		}},
		{"GET /metrics", cfg.Hosts.guard(promhttp.HandlerFor(reg, promhttp.HandlerOpts{MaxRequestsInFlight: 4}).ServeHTTP)},
		{"GET /targets", cfg.Hosts.guard(serveTargets(cfg.Targets))},
		{"GET /version", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(buildinfo.Get())
		}},
	}
	if cfg.Pprof {
		for _, r := range []route{
			{"/debug/pprof/", pprof.Index}, {"/debug/pprof/cmdline", pprof.Cmdline}, {"/debug/pprof/profile", pprof.Profile},
			{"/debug/pprof/symbol", pprof.Symbol}, {"/debug/pprof/trace", pprof.Trace},
		} {
			all = append(all, route{r.pattern, cfg.Hosts.guard(r.serve)})
		}
	}
	return all
}

func buildMetric() prometheus.Collector {
	i := buildinfo.Get()
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "seqsvr_build_info", Help: "Build information; always 1.",
		ConstLabels: prometheus.Labels{"version": i.Version, "commit": i.Commit, "go": i.Go},
	})
	g.Set(1)
	return g
}
