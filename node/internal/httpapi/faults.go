package httpapi

import (
	"net/http"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
)

// Faults kills nodes on request, to demonstrate failover. Only an in-process development cluster
// implements it; see package cluster.
type Faults interface {
	// Kill stops a node as kill -9 would. It returns once the node has restarted, with the length
	// of the outage.
	Kill(node string) (gone time.Duration, err error)
	// Unplug stops a node and erases its shared memory, as a power loss would. It returns the delay
	// after which the node will start again.
	Unplug(node string) (off time.Duration, err error)
}

type lostNode struct {
	Node string `json:"node"`
	// MS is the length of the outage in milliseconds.
	MS int64 `json:"ms"`
}

// serveFaults adds the fault injection routes, which production nodes do not have. They require the
// same role as a drain.
func (a *API) serveFaults() {
	for pattern, lose := range map[string]func(string) (time.Duration, error){
		"POST /v1/dev/kill": a.cfg.Faults.Kill, "POST /v1/dev/unplug": a.cfg.Faults.Unplug,
	} {
		serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := a.lose(w, r, lose); err != nil {
				writeProblem(w, err)
			}
		})
		a.mux.Handle(pattern, httpd.Guarded(a.cfg.Guard, "POST /v1/admin/drain", serve, func(w http.ResponseWriter, _ *access.Login, err error) {
			writeProblem(w, err)
		}))
	}
}

func (a *API) lose(w http.ResponseWriter, r *http.Request, lose func(string) (time.Duration, error)) error {
	node, err := readNode(r)
	if err != nil {
		return err
	}
	gone, err := lose(node)
	if err != nil {
		return &problem{Status: http.StatusConflict, Kind: "not_lost", Detail: err.Error(), Remedy: "see /v1/status"}
	}
	return writeJSON(w, lostNode{node, gone.Milliseconds()})
}
