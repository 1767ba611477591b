package node

import (
	"context"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/storesvr/leader"
)

// localStore is a StoreSvr in the AllocSvr's own process, and its advertised address.
type localStore struct {
	addr   string
	leader commitstream.Executor
}

type storeConn struct {
	*rpc.StoreConn
	local commitstream.Executor
}

func dialStore(d rpc.Dialer, local localStore) func(addr string) (storeConn, error) {
	return func(addr string) (storeConn, error) {
		c, err := d.Store(addr)
		if err != nil {
			return storeConn{}, err
		}
		if addr == local.addr {
			return storeConn{c, local.leader}, nil
		}
		return storeConn{StoreConn: c}, nil
	}
}

func (c storeConn) Session(ctx context.Context) (allocsvr.SessionStream, error) {
	s, err := c.StoreConn.Session(ctx)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// The RPC server offers commit streams only if the store service has this optional interface.
var _ commitstream.Executor = (*leader.Leader)(nil)

// CommitStream implements allocsvr.StoreConn.
func (c storeConn) CommitStream() commitstream.Stream {
	if c.local != nil {
		return commitstream.Direct{Executor: c.local}
	}
	return c.StoreConn.CommitStream()
}
