package node

import (
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/admin"
)

// storeAdmin implements a StoreSvr's administration services. It adds what a graceful stop needs to
// those of the store.
type storeAdmin struct {
	*admin.Service
	id       string
	conns    rpc.Forwarder
	node     *storesvr.Node
	stopping atomic.Bool
}
