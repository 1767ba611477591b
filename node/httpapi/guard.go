package httpapi

import (
	"net/http"

	"github.com/seqsvr/seqsvr/internal/httpd"
)

// sameSite refuses what a page of another site makes a browser send.
var sameSite = http.NewCrossOriginProtection()

// foreign is why a request is refused that a stranger's web page may be behind; nil
// if none is. Such a page can send requests to whatever the browser reaches.
func foreign(r *http.Request, hosts httpd.Hosts) *problem {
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
