package httpapi

import "net/http"

// announceRoutes tells the SDKs the versions of this node's routes, so that they need not poll.
func (a *API) announceRoutes(w http.ResponseWriter) {
	w.Header()["Seqsvr-Routes"] = a.cfg.Routes.Header()
}

func (a *API) routeTable(*exchange) (any, error) { return a.cfg.Routes.Table() }
