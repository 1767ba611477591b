package httpapi

import (
	"context"
	_ "embed"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Config configures an API.
type Config struct {
	// Pipeline serves the operations on keys.
	Pipeline *dispatch.Pipeline
	// Guard authorizes callers. If it is nil, everything is allowed.
	Guard *access.Guard
	// Addr is the node's own client port, which is also used for admin calls.
	Addr string
	// Client returns the SDK client for the cluster, and connects on first use.
	Client func(context.Context) (*client.Client, error)
	// Ids generates and parses IDs, such as snowflakes and UUIDs.
	Ids seqpb.Ids
	// Hosts lists the names that are accepted in the Host header.
	Hosts httpd.Hosts
	// Dialer connects to other nodes for admin calls. Its Cluster field also gives the ID that
	// requests are checked against.
	Dialer rpc.Dialer
	// Provisional reports whether a client must not bind itself to this node's cluster yet.
	Provisional func() bool
	// Routes is published to clients.
	Routes *RouteSource
	// Faults, if set, lets the console kill nodes, and makes the console open on its demo view.
	Faults Faults
}

// API is the HTTP handler. Its watch streams end when the SDK client is closed.
type API struct {
	cfg      Config
	mux      *http.ServeMux
	patterns []string
	overview overview
	traffic  trafficCache
}

const (
	// callTimeout bounds a call, including the SDK's retries.
	callTimeout = 5 * time.Second
	// Limits on the size of request bodies in bytes. Only requests that list keys may use the larger body size.
	bodyMax = 4 << 10
	listMax = 256 << 10
)

//go:embed openapi.json
var openAPI []byte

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
		a.operation("GET", "/v1/routes", a.routeTable),
		a.operation("GET", "/v1/watch", a.watch),
		a.operation("POST", "/v1/watch", a.watch),
		a.operation("POST", "/v1/ids/{kind}", a.newIDs),
		a.operation("GET", "/v1/ids/{kind}/{id}", a.parseID),
		plainRoute("GET", "/v1/status", a.status),
		plainRoute("GET", "/v1/traffic", a.recentTraffic),
		plainRoute("GET", "/v1/top", a.busiest),
		plainRoute("GET", "/v1/events", a.events),
		plainRoute("POST", "/v1/login", a.login),
		plainRoute("POST", "/v1/logout", a.logout),
		plainRoute("POST", "/v1/admin/drain", a.drain),
		plainRoute("POST", "/v1/admin/undrain", a.undrain),
		plainRoute("POST", "/v1/admin/rebalance", a.rebalance),
		plainRoute("POST", "/v1/admin/abort", a.abort),
	}
}

// New returns an API with all routes registered.
func New(cfg Config) *API {
	a := &API{cfg: cfg, mux: http.NewServeMux()}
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
			Status: http.StatusNotFound, Kind: "not_found", Detail: fmt.Sprintf("there is no %.20s %.200s", q.Method, q.URL.Path), Remedy: "see /openapi.json",
		})
	})
	a.serveConsole()
	if a.cfg.Faults != nil {
		a.serveFaults()
	}
	return a
}

// handle registers a route, with an authorization check before the handler.
func (a *API) handle(pattern string, serve http.HandlerFunc) {
	a.patterns = append(a.patterns, pattern)
	op := dispatch.OperationOf(access.HTTP, pattern)
	a.mux.Handle(pattern, httpd.Guarded(a.cfg.Guard, pattern, serve, func(w http.ResponseWriter, login *access.Login, err error) {
		a.cfg.Pipeline.Metrics().Reject(dispatch.HTTP, op, login, status.CodeOf(err))
		writeProblem(w, err)
	}))
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p := checkOrigin(r, a.cfg.Hosts); p != nil {
		writeProblem(w, p)
		return
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Security-Policy", pagePolicy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	if p := a.checkCluster(w, r); p != nil {
		writeProblem(w, p)
		return
	}
	a.cfg.Guard.Await(r.Context())
	// Calls to other nodes on the caller's behalf use this node's own credentials.
	a.mux.ServeHTTP(w, r.WithContext(access.WithToken(r.Context(), a.cfg.Guard.Key())))
}

func writeJSON(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error can only mean that the client has disconnected
	return nil
}

// readJSON decodes a body of up to bodyMax bytes.
func readJSON(r *http.Request, v any) error {
	body, err := readBody(r, bodyMax)
	if err != nil {
		return err
	}
	return decodeJSON(body, v)
}

// readJSON decodes a body of up to most bytes. The wait for the body does not count as the node's time.
func (x *exchange) readJSON(v any, most int64) error {
	began := time.Now()
	body, err := readBody(x.r, most)
	x.WaitedForClient(time.Since(began))
	if err != nil {
		return err
	}
	return decodeJSON(body, v)
}

// readList is like readJSON, but allows up to listMax bytes. It blocks while many other large
// bodies are being read.
func (a *API) readList(x *exchange, v any) error {
	r := x.r
	if r.ContentLength >= 0 && r.ContentLength <= bodyMax {
		return x.readJSON(v, bodyMax)
	}
	x.Waits(traffic.Queue)
	admitted, err := a.cfg.Pipeline.Admission().Uploads.Wait(r.Context(), x.Work(1))
	x.Waits(traffic.Other)
	if err != nil {
		return status.ErrOverloaded
	}
	defer admitted.Leave()
	return x.readJSON(v, listMax)
}

func readBody(r *http.Request, most int64) ([]byte, error) {
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, most))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, badRequest("the body is larger than this route's limit of %d KiB: send fewer or shorter values", most>>10)
	}
	if err != nil {
		return nil, badRequest("invalid JSON body: %v", err)
	}
	return body, nil
}

// strictJSON rejects unknown fields, so that a misspelled request_id is not silently ignored. It also rejects
// invalid UTF-8 and unpaired surrogates. Replacing those with U+FFFD would make different keys share a counter.
var strictJSON = jsonv2.JoinOptions(
	json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false), jsonv2.RejectUnknownMembers(true), jsontext.AllowInvalidUTF8(false))

var jsonKinds = map[jsontext.Kind]string{'t': "bool", 'f': "bool", '0': "number", '"': "string", '[': "array", '{': "object"}

// decodeJSON decodes exactly one JSON object.
func decodeJSON(body []byte, v any) error {
	err := jsonv2.Unmarshal(body, v, strictJSON)
	if err == nil {
		return nil
	}
	at, ok := errors.AsType[*jsonv2.SemanticError](err)
	if !ok || at.JSONPointer == "" {
		return badRequest("invalid JSON body: want one object in UTF-8: %.160v", err) // the error can quote the input
	}
	if errors.Is(err, jsonv2.ErrUnknownName) {
		return badRequest("invalid JSON body: unknown field %.80q", at.JSONPointer.LastToken())
	}
	kind := jsonKinds[at.JSONKind]
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // The field's type has its own decoder.
		kind = wrong.Value
	}
	field, _, _ := strings.Cut(string(at.JSONPointer[1:]), "/")
	return badRequest("invalid JSON body: %.80s cannot be a JSON %.40s: see /openapi.json", field, strings.TrimSpace(kind+" "+string(at.JSONValue)))
}
