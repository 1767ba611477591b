package httpapi

import (
	"context"
	"net/http"
	"strconv"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// busiest serves the busiest keys, spaces and users, in lists of up to ?limit=N rows.
func (a *API) busiest(w http.ResponseWriter, r *http.Request) error {
	rows := traffic.DefaultRows
	if text := r.URL.Query().Get("limit"); text != "" {
		var err error
		if rows, err = strconv.Atoi(text); err != nil || rows < 1 || rows > traffic.RowsMax {
			return badRequest("limit %.40q: want 1 to %d", text, traffic.RowsMax)
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return notAllocated(err)
	}
	nodes := traffic.FindNodes(ctx, health.FromTable(c.Routes()), a.askStatus, true, traffic.StoresTimeout)
	return writeJSON(w, traffic.Gather(ctx, nodes, a.askTop, rows))
}

func (a *API) askTop(ctx context.Context, addr string) (*seqpb.TopReply, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return rpc.Ask(ctx, a.cfg.Dialer.Admin, addr, (*rpc.AdminConn).Top, &seqpb.TopRequest{})
}

// isConsoleLookup reports whether a request is one of the console's own reads. The header counts only with
// a browser's login or the right to see the busiest keys, so that an application's token cannot hide its load.
func isConsoleLookup(r *http.Request, login *access.Login) bool {
	return r.Method == http.MethodGet && r.Header.Get("Seqsvr-Console") != "" && (login.ByTicket() || login.May(access.TopRule) == nil)
}
