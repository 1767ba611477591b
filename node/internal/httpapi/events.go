package httpapi

import (
	"net/http"
	"strconv"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type eventList struct {
	// Events are in order, the newest last.
	Events []answers.Event `json:"events"`
}

// events serves the cluster's event log: all retained events, or those after ?after=N.
func (a *API) events(w http.ResponseWriter, r *http.Request) error {
	q := &seqpb.EventsRequest{}
	for name, set := range map[string]func(uint64){"after": func(n uint64) { q.After = n }, "limit": func(n uint64) { q.Limit = uint32(n) }} {
		text := r.URL.Query().Get(name)
		if text == "" {
			continue
		}
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return badRequest("%s %q: want a whole number", name, text)
		}
		set(n)
	}
	rep, err := callAdmin(r.Context(), a, "", (*rpc.AdminConn).Events, q)
	if err != nil {
		return err
	}
	out := eventList{Events: []answers.Event{}}
	for _, e := range rep.Events {
		out.Events = append(out.Events, answers.EventOf(e))
	}
	return writeJSON(w, out)
}
