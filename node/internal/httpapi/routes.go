package httpapi

import (
	"net/http"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// announceRoutes tells the SDKs the versions of this node's routes, so that they need not poll.
func (a *API) announceRoutes(w http.ResponseWriter) {
	if a.cfg.Routes != nil {
		w.Header()["Seqsvr-Routes"] = a.cfg.Routes.Header()
	}
}

func (a *API) routeTable(*exchange) (any, error) {
	if a.cfg.Routes == nil {
		return nil, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this server publishes no routes")
	}
	return a.cfg.Routes.Table()
}
