package httpapi

import (
	"net/http"

	"github.com/seqsvr/seqsvr/node/internal/httpd"
)

// sameSite rejects cross-origin browser requests that could change state.
var sameSite = http.NewCrossOriginProtection()

// checkOrigin returns a problem if the request may come from a foreign web page, and nil otherwise.
// Such a page can send requests to any host that the browser can reach.
func checkOrigin(r *http.Request, hosts httpd.Hosts) *problem {
	if err := hosts.Check(r); err != nil {
		return &problem{
			Status: http.StatusForbidden, Kind: "foreign_host", Detail: err.Error(), Remedy: httpd.HostRemedy,
		}
	}
	if err := sameSite.Check(r); err != nil {
		return &problem{
			Status: http.StatusForbidden, Kind: "foreign_origin", Detail: "cross-origin requests cannot make changes: " + err.Error(),
			Remedy: "use the node's own console, or call the API from a server",
		}
	}
	return nil
}
