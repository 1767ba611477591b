package rpc

import (
	"cmp"
	"errors"

	"github.com/cloudwego/kitex/pkg/serviceinfo"
	kitex "github.com/cloudwego/kitex/server"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/admin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/control"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/ids"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/peer"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/sets"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/store"
	syncpb "github.com/seqsvr/seqsvr/proto/gen/seqpb/sync"
)

// Services lists the services that a server offers. Those that are nil are not registered.
type Services struct {
	Seq seqpb.Seq
	// GRPCSeq, if set, replaces the Seq service for gRPC clients only.
	GRPCSeq  seqpb.Seq
	Store    seqpb.Store
	Admin    seqpb.Admin
	Peer     seqpb.Peer
	Sets     seqpb.Sets
	SetAdmin seqpb.SetAdmin
	Control  seqpb.Control
	Ids      seqpb.Ids
	Sync     seqpb.Sync
}

// service is a gRPC service with its handler, which is nil if the server does not offer it.
type service struct {
	describe func() *serviceinfo.ServiceInfo
	handler  any
}

// table has every service of the schemas. Registration and reflection both read it.
func (svc *Services) table() []service {
	return []service{
		{admin.NewServiceInfo, svc.Admin},
		{ids.NewServiceInfo, svc.Ids},
		{peer.NewServiceInfo, svc.Peer},
		{seq.NewServiceInfo, cmp.Or(svc.GRPCSeq, svc.Seq)},
		{setadmin.NewServiceInfo, svc.SetAdmin},
		{control.NewServiceInfo, svc.Control},
		{sets.NewServiceInfo, svc.Sets},
		{store.NewServiceInfo, svc.Store},
		{syncpb.NewServiceInfo, svc.Sync},
	}
}

// name returns the service's full name, such as seqsvr.v1.Seq.
func (s service) name() string {
	info := s.describe()
	return info.GetPackageName() + "." + info.ServiceName
}

func (svc *Services) register(k kitex.Server) error {
	if *svc == (Services{}) {
		return errors.New("rpc server without a service")
	}
	var errs []error
	for _, s := range svc.table() {
		if s.handler != nil {
			errs = append(errs, k.RegisterService(s.describe(), s.handler))
		}
	}
	return errors.Join(errs...)
}
