package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/slowlog"
	"github.com/seqsvr/seqsvr/internal/terms"
)

type exchange struct {
	*dispatch.Request
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	// quoted is true if the caller requested sequence numbers as JSON strings.
	quoted bool
	keySet
}

// operation builds an HTTP route that checks the caller's permissions and then runs the handler.
// The handler returns the response body, or nil if it has written the response itself.
func (a *API) operation(method, path string, handle func(*exchange) (any, error)) route {
	op := dispatch.OperationOf(access.HTTP, method+" "+path)
	if op == nil {
		panic(method + " " + path + " has no operation: add it to internal/access/operations.go")
	}
	return route{method, path, func(w http.ResponseWriter, r *http.Request) error {
		x := &exchange{w: w, r: r, query: r.URL.Query()}
		if op == dispatch.Watch { // It writes its own response.
			a.announceRoutes(w)
		}
		var reply []byte
		err := a.cfg.Pipeline.Serve(op, dispatch.CallerOf(r.Context(), dispatch.HTTP), func(req *dispatch.Request) error {
			format := x.query.Get("numbers")
			if format != "" && format != "number" && format != "string" {
				return badRequest("numbers=%.40q: want number or string", format)
			}
			x.Request, x.quoted = req, format == "string"
			body, err := handle(x)
			if times, slow := req.Times(); slow && op != dispatch.Watch {
				w.Header().Set("Server-Timing", serverTiming(&times))
			}
			if err == nil && body != nil { // Encode while the request's keys still count as in flight.
				reply = append(x.encode(body), '\n')
			}
			return err
		})
		a.announceRoutes(w) // Only now, because the request may have waited for a new leader.
		if a.cfg.Pipeline.Congested(op) {
			w.Header().Set("Seqsvr-Congested", "1")
		}
		switch {
		case err != nil && (method == http.MethodGet || op.ReadOnly()):
			return notAllocated(err)
		case reply != nil:
			defer a.cfg.Pipeline.HoldReply(len(reply))()
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(reply) // an error can only mean that the client has disconnected
		}
		return err
	}}
}

// serverTiming returns the value of the header Server-Timing. The total is named after the product,
// because proxies add metrics of their own.
func serverTiming(times *slowlog.Times) string {
	text := fmt.Appendf(nil, "seqsvr;dur=%.1f", slowlog.Milliseconds(times.Total()))
	for cause, d := range times.Each {
		text = fmt.Appendf(text, ", %s;dur=%.1f", cause, slowlog.Milliseconds(d))
	}
	return string(text)
}

// checkQuery rejects a query parameter that conflicts with the body field of the same name.
// Ignoring the parameter could change the wrong counter, or change a counter by the wrong amount.
func (x *exchange) checkQuery(body any) error {
	if len(x.query) == 0 || len(x.query) == 1 && x.query.Has("numbers") {
		return nil
	}
	var fields map[string]json.RawMessage
	encoded, _ := json.Marshal(body) // cannot fail: body was decoded from JSON
	_ = json.Unmarshal(encoded, &fields)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		have, want := strings.Trim(string(fields[name]), `"`), x.query.Get(name)
		isDefault := (name == "space" && have == "" && want == terms.DefaultSpace) || (name == "n" && have == "0" && want == "1")
		if want != "" && want != have && !isDefault && name != "key" && name != "keys" {
			return badRequest("%s is in the query string: a POST takes it in the JSON body", name)
		}
	}
	return nil
}

// sequenceFields are the JSON fields that hold sequence numbers or counts.
var sequenceFields = map[string]bool{
	"first": true, "count": true, "prev": true, "from": true, "to": true, "before": true,
	"current": true, "last": true, "missing": true, "in_holes": true, "ahead": true,
}

// encode returns v as one line of JSON. It can write sequence numbers as strings, because
// JavaScript rounds numbers above 2^53.
func (x *exchange) encode(v any) []byte {
	b, _ := json.Marshal(v) // cannot fail: responses hold only text and integers
	if x.quoted {
		b = quoteSequences(b)
	}
	return b
}

// quoteSequences puts the values of sequenceFields in quotes. Text inside a JSON string never looks
// like a field, because quotes are escaped there.
func quoteSequences(text []byte) []byte {
	out := make([]byte, 0, len(text)+len(text)/8)
	for {
		before, after, found := bytes.Cut(text, []byte(`":`))
		if !found {
			return append(out, text...)
		}
		out = append(append(out, before...), `":`...)
		name := before[bytes.LastIndexByte(before, '"')+1:]
		text = bytes.TrimLeft(after, "-0123456789")
		number := after[:len(after)-len(text)]
		if len(number) > 0 && sequenceFields[string(name)] {
			out = append(append(append(out, '"'), number...), '"')
		} else {
			out = append(out, number...)
		}
	}
}
