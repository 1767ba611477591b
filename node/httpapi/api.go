package httpapi

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/httpd"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/internal/remote"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Config of an API.
type Config struct {
	// Pipeline serves the operations on keys. If it is nil, all of them go through Client.
	Pipeline *dispatch.Pipeline
	// Guard says what callers may do; nil: everything.
	Guard *access.Guard
	// Addr is the node's own port for clients, which also takes administration.
	Addr string
	// Client gives the SDK's client of the cluster, and dials it at the first call.
	Client func(context.Context) (*client.Client, error)
	// Ids makes the ids that are no stream's numbers.
	Ids seqpb.Ids
	// HTTPAddr is the address that others are told to use; a name in it is one that
	// browsers may call the node by.
	HTTPAddr string
	// AllowedHosts and the names in Certs, which may be nil, are accepted too.
	AllowedHosts []string
	Certs        *certs.Own
	// Dialer reaches the nodes that administration asks.
	Dialer rpc.Dialer
	// Faults lets the console lose nodes, and opens it with the view to try that in; nil: it cannot.
	Faults Faults
}

// API is the handler. Its watches end when the client is closed.
type API struct {
	cfg      Config
	mux      *http.ServeMux
	patterns []string      // of the mux
	watches  chan struct{} // one token each
	lists    chan struct{} // one token for each that is read
	overview overview
	traffic  trafficCache
}

const (
	// callTimeout bounds what a call may take; the SDK repeats what can be repeated until then.
	callTimeout = 5 * time.Second
	// bodyMax bounds a request, and listMax one with a list of keys, of which listsMax are read at once.
	bodyMax  = 4 << 10
	listMax  = 256 << 10
	listsMax = 64
	// watchesMax bounds the event streams of a node.
	watchesMax = 1000
)

//go:embed openapi.json
var openAPI []byte

// route is one operation of the API.
type route struct {
	method, path string
	serve        func(http.ResponseWriter, *http.Request) error
}

func (a *API) routes() []route {
	return []route{
		a.operation("POST", "/v1/alloc", a.alloc),
		a.operation("POST", "/v1/advance", a.advance),
		a.operation("GET", "/v1/current", a.current),
		a.operation("POST", "/v1/current", a.current),
		a.operation("GET", "/v1/diff", a.diff),
		a.operation("POST", "/v1/diff", a.diff),
		a.operation("GET", "/v1/gaps", a.gaps),
		a.operation("POST", "/v1/gaps", a.gaps),
		a.operation("GET", "/v1/route", a.route),
		a.operation("GET", "/v1/watch", a.watch),
		a.operation("POST", "/v1/ids/{kind}", a.newIDs),
		a.operation("GET", "/v1/ids/{kind}/{id}", a.parseID),
		{"GET", "/v1/status", a.status},
		{"GET", "/v1/traffic", a.recentTraffic},
		{"GET", "/v1/events", a.events},
		{"POST", "/v1/login", a.login},
		{"POST", "/v1/logout", a.logout},
		{"POST", "/v1/admin/drain", a.drain},
		{"POST", "/v1/admin/undrain", a.undrain},
		{"POST", "/v1/admin/rebalance", a.rebalance},
		{"POST", "/v1/admin/abort", a.abort},
	}
}

// New makes an API.
func New(cfg Config) *API {
	if cfg.Pipeline == nil {
		cfg.Pipeline = dispatch.New(dispatch.Config{Remote: remote.SDK(cfg.Client), Guard: cfg.Guard, MaxCount: math.MaxUint32, MaxWait: callTimeout})
	}
	a := &API{cfg: cfg, mux: http.NewServeMux(), watches: make(chan struct{}, watchesMax), lists: make(chan struct{}, listsMax)}
	for _, r := range a.routes() {
		a.handle(r.method+" "+r.path, func(w http.ResponseWriter, q *http.Request) {
			if err := r.serve(w, q); err != nil {
				writeProblem(w, err)
			}
		})
	}
	a.handle("GET /openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPI)
	})
	a.handle("/v1/", func(w http.ResponseWriter, q *http.Request) {
		writeProblem(w, &problem{
			Status: http.StatusNotFound, Kind: "not_found", Detail: "there is no " + q.Method + " " + q.URL.Path, Remedy: "see /openapi.json",
		})
	})
	a.serveConsole()
	if a.cfg.Faults != nil {
		a.serveFaults()
	}
	return a
}

// handle asks the guard before a route is served.
func (a *API) handle(pattern string, serve http.HandlerFunc) {
	a.patterns = append(a.patterns, pattern)
	op := dispatch.OperationOf(access.HTTP, pattern)
	a.mux.Handle(pattern, httpd.Guarded(a.cfg.Guard, pattern, serve, func(w http.ResponseWriter, err error) {
		a.cfg.Pipeline.Metrics().Reject(dispatch.HTTP, op, status.CodeOf(err))
		writeProblem(w, err)
	}))
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p := foreign(r, httpd.Hosts{Advertised: a.cfg.HTTPAddr, Allowed: a.cfg.AllowedHosts, Certs: a.cfg.Certs}); p != nil {
		writeProblem(w, p)
		return
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Security-Policy", pagePolicy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	a.cfg.Guard.Await(r.Context())
	// What is asked of nodes for this caller, this node asks.
	a.mux.ServeHTTP(w, r.WithContext(access.WithToken(r.Context(), a.cfg.Guard.Key())))
}

func writeJSON(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // only the connection can fail
	return nil
}

// readJSON takes exactly one object of known fields: a misspelt request_id must not
// go unnoticed.
func readJSON(r *http.Request, v any) error { return readLong(r, v, bodyMax) }

// readList is readJSON for what may be long. It waits for others that are read.
func (a *API) readList(r *http.Request, v any) error {
	if r.ContentLength >= 0 && r.ContentLength <= bodyMax {
		return readJSON(r, v)
	}
	select {
	case a.lists <- struct{}{}:
		defer func() { <-a.lists }()
	case <-r.Context().Done():
		return r.Context().Err()
	}
	return readLong(r, v, listMax)
}

func readLong(r *http.Request, v any, most int64) error {
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, most))
	if err != nil {
		return badRequest("invalid JSON body: %v", err)
	}
	if !isUnicode(body) {
		return badRequest("invalid JSON body: it is not valid UTF-8, or has an unpaired surrogate escape")
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
			return badRequest("invalid JSON body: %s cannot be a JSON %.40s: see /openapi.json", wrong.Field[strings.LastIndex(wrong.Field, ".")+1:], wrong.Value)
		}
		return badRequest("invalid JSON body: %v", err)
	}
	if d.More() {
		return badRequest("the body has more than one JSON object")
	}
	return nil
}
