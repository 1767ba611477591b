// Package httpd is a node's admin HTTP server: liveness, readiness, metrics,
// version, profiles when they are switched on, and the API that it is given.
//
// It is for the networks of operators and back ends, not for the world.
package httpd

import (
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
	"github.com/seqsvr/seqsvr/internal/crowd"
)

// Config of a Server.
type Config struct {
	// Ready is nil when the node serves, else why not.
	Ready func() error
	// Collectors are the node's metrics; the process's and Go's are added.
	Collectors []prometheus.Collector
	Pprof      bool
	// Hosts are the names under which metrics and profiles are served.
	Hosts Hosts
	// Guard says what callers may do; nil: everything.
	Guard *access.Guard
	// API serves all other paths, and asks the guard itself; nil for none.
	API http.Handler
	// TLS secures the port; nil: it is not.
	TLS    *tls.Config
	Logger *zap.Logger
}

// Server serves until Stop.
type Server struct {
	addr  net.Addr
	http  *http.Server
	done  chan struct{}
	conns *crowd.Crowd
}

// ALPN is how HTTP/1.1 is named in TLS.
const ALPN = "http/1.1"

// Limits of what a peer may do to it.
const (
	readTimeout    = 10 * time.Second
	writeTimeout   = 60 * time.Second // a CPU profile takes 30
	idleTimeout    = 2 * time.Minute
	maxHeaderBytes = 16 << 10
	// connsMax is enough for consoles, scrapers and back ends; others make room for new ones.
	connsMax, strangersMax = 4096, 512
)

// Serve serves on ln, which it owns from now on.
func Serve(ln net.Listener, cfg Config) (*Server, error) {
	h, err := Handler(cfg)
	if err != nil {
		return nil, err
	}
	return ServeHandler(ln, h, cfg.TLS, cfg.Logger), nil
}

// ServeHandler serves only h, with the limits of Serve.
func ServeHandler(ln net.Listener, h http.Handler, secure *tls.Config, log *zap.Logger) *Server {
	if log == nil {
		log = zap.NewNop()
	}
	// Below TLS: the HTTP server must see what it speaks.
	conns := crowd.New(crowd.Limits{All: connsMax, Strangers: strangersMax}, log)
	ln = conns.Listener(ln)
	if secure != nil {
		ln = tls.NewListener(ln, secure)
	}
	s := &Server{addr: ln.Addr(), conns: conns, done: make(chan struct{}), http: &http.Server{
		Handler: named(h), ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, guestKey{}, crowd.GuestOf(c))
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

// letIn says that a request was, which needs a login: its connection is no stranger's.
func letIn(ctx context.Context) {
	if g, _ := ctx.Value(guestKey{}).(*crowd.Guest); g != nil {
		g.Active()
	}
}

// ServeHTTP answers a request as if it had come in at the server's own port.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.http.Handler.ServeHTTP(w, r) }

// named gives each request its caller.
func named(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(access.With(r.Context(), certs.CallerOf(r.TLS, r.RemoteAddr))))
	})
}

// Addr is where it listens.
func (s *Server) Addr() net.Addr { return s.addr }

// Connections returns the number of open connections.
func (s *Server) Connections() int { return s.conns.Len() }

// Stop waits for requests under way until ctx ends.
func (s *Server) Stop(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	<-s.done
	return err
}

// pauses are, beside what the collector has by default, the distributions of the
// times for which all goroutines stood still and for which ready ones waited for a
// processor: of a pause, stopping is waiting until all have stopped, and grows
// with the load of the machine; the rest is the runtime's own.
var pauses = collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sched/(pauses/.*|latencies):seconds$`)}

// Handler is what the server serves.
func Handler(cfg Config) (http.Handler, error) {
	reg := prometheus.NewRegistry()
	cs := append([]prometheus.Collector{
		collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(pauses)),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		buildMetric(),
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
