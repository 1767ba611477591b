package httpd

import (
	"context"
	"encoding/json"
	"net/http"
)

// TargetGroup is an element of the list that Prometheus's HTTP discovery expects.
type TargetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels,omitempty"`
}

func serveTargets(find func(context.Context) ([]TargetGroup, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if find == nil {
			http.NotFound(w, r)
			return
		}
		groups, err := find(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(groups) // It fails only if the caller has left.
	}
}
