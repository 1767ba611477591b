package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
)

type exchange struct {
	*dispatch.Request
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	// numbers is the form of sequence numbers that the caller has requested: "number", "string", or "" for neither.
	numbers string
	// hasResult is set if the handler's body has a counter's value or an ID.
	hasResult bool
	keySet
}

// operation builds an HTTP route that checks the caller's permissions and then runs the handler.
// The handler returns the response body, or nil if it has written the response itself.
func (a *API) operation(method, path string, handle func(*exchange) (any, error)) route {
	op := dispatch.OperationOf(access.HTTP, method+" "+path)
	if op == nil {
		panic(method + " " + path + " has no operation: add it to internal/access/operations.go")
	}
	pattern := method + " " + path
	return route{method, path, func(w http.ResponseWriter, r *http.Request) error {
		x := &exchange{w: w, r: r}
		if op == dispatch.Watch { // It writes its own response.
			a.announceRoutes(w)
		}
		var reply []byte
		caller := dispatch.CallerOf(r.Context(), dispatch.HTTP)
		caller.Observer = isConsoleLookup(r, caller.Login)
		err := a.cfg.Pipeline.Serve(op, caller, func(req *dispatch.Request) (err error) {
			if x.query, err = parseQuery(r, pattern); err != nil {
				return err
			}
			format := x.query.Get("numbers")
			if format != "" && format != "number" && format != "string" {
				return badRequest("numbers=%.40q: want number or string", format)
			}
			x.Request, x.numbers = req, format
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
		if err == nil && x.hasResult && w.Header().Get(clusterHeader) == "" {
			a.nameCluster(w) // A node that is starting serves too, after a wait or through another node.
		}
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
func serverTiming(times *traffic.Times) string {
	text := fmt.Appendf(nil, "seqsvr;dur=%.1f", traffic.Milliseconds(times.Total()))
	for cause, d := range times.Each {
		text = fmt.Appendf(text, ", %s;dur=%.1f", cause, traffic.Milliseconds(d))
	}
	return string(text)
}

// sequenceFields are the JSON fields that hold sequence numbers or counts.
var sequenceFields = map[string]bool{
	"first": true, "count": true, "prev": true, "from": true, "to": true, "before": true,
	"current": true, "last": true, "missing": true, "in_holes": true, "ahead": true,
}

// encode returns v as one line of JSON. Unless the caller has chosen a form, it writes those sequence numbers as
// strings that JavaScript would round.
func (x *exchange) encode(v any) []byte {
	b, _ := json.Marshal(v) // cannot fail: responses hold only text and integers
	switch {
	case x.numbers == "string":
		return quoteSequences(b, func([]byte) bool { return true })
	case x.numbers == "" && hasLongNumber(b):
		return quoteSequences(b, isUnsafeInteger)
	}
	return b
}

// safeIntegerMax is JavaScript's Number.MAX_SAFE_INTEGER, which has safeIntegerDigits digits.
const safeIntegerMax, safeIntegerDigits = 1<<53 - 1, 16

func isUnsafeInteger(digits []byte) bool {
	n, _ := strconv.ParseUint(string(digits), 10, 64) // The only negative value is -1, which gives 0.
	return n > safeIntegerMax
}

// hasLongNumber reports whether text may have an unsafe integer. It spares nearly all replies a copy.
func hasLongNumber(text []byte) bool {
	digits := 0
	for _, c := range text {
		if c < '0' || c > '9' {
			digits = 0
		} else if digits++; digits == safeIntegerDigits {
			return true
		}
	}
	return false
}

// quoteSequences puts the chosen values of sequenceFields in quotes. Text inside a JSON string never looks
// like a field, because quotes are escaped there.
func quoteSequences(text []byte, chosen func(number []byte) bool) []byte {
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
		if len(number) > 0 && sequenceFields[string(name)] && chosen(number) {
			out = append(append(append(out, '"'), number...), '"')
		} else {
			out = append(out, number...)
		}
	}
}
