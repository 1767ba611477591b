package httpapi

import (
	"fmt"
	"net/http"

	"github.com/seqsvr/seqsvr/client"
)

// clusterHeader names the node's cluster in a response, and the expected cluster in a request.
const clusterHeader = "Seqsvr-Cluster-Id"

// checkCluster refuses a request that is meant for another cluster, whose numbers would repeat this
// one's. It runs before authorization, because the other cluster's token is not valid here, and the
// caller should try its next address instead of giving up.
func (a *API) checkCluster(w http.ResponseWriter, r *http.Request) *problem {
	own := a.cfg.Dialer.Cluster.ClusterID()
	if !a.bindsTooEarly(r) {
		a.nameCluster(w)
	}
	switch expected := r.Header.Get(clusterHeader); {
	case expected == "" || expected == own:
		return nil
	case own == "":
		return &problem{
			Status: http.StatusServiceUnavailable, Kind: kindText(client.KindNotReady),
			Detail: "this node does not know its cluster's ID yet", Remedy: "use another node, or try again later",
		}
	default:
		return &problem{
			Status: http.StatusMisdirectedRequest, Kind: "wrong_cluster",
			Detail: fmt.Sprintf("this node belongs to the cluster with ID %s, not %.64q", own, expected),
			Remedy: "try another node, and check this one with seqctl status",
		}
	}
}

func (a *API) nameCluster(w http.ResponseWriter) {
	if own := a.cfg.Dialer.Cluster.ClusterID(); own != "" {
		w.Header().Set(clusterHeader, own)
	}
}

// bindsTooEarly reports whether a response must not name the cluster, unless it has a result. A client stays with the
// cluster of its first response with status 200, which a closed Set gives too, for routes or for a list of keys that
// have all failed. A client of another cluster would also count the name as a vote for leaving that cluster.
func (a *API) bindsTooEarly(r *http.Request) bool {
	return r.Header.Get(clusterHeader) == "" && a.cfg.Provisional()
}
