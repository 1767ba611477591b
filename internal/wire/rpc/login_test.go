package rpc

import (
	"testing"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"
	"github.com/cloudwego/kitex/pkg/rpcinfo"

	"github.com/seqsvr/seqsvr/internal/access"
)

func TestAForwardedCallKeepsItsUserWheneverTheFirstUserArrives(t *testing.T) {
	users := access.Users{Version: 1, Key: "node", List: []access.User{{Name: "ann", Role: access.Read, Token: access.HashToken("secret")}}}
	call := rpcinfo.NewRPCInfo(nil, nil, rpcinfo.NewInvocation("Admin", "Status"), nil, nil)
	for _, arrives := range []string{"before the call", "during the call", "later"} {
		t.Run(arrives, func(t *testing.T) {
			forwarder, leader := access.NewGuard(), access.NewGuard()
			leader.Learn(users)
			forwarder.Learn(access.Users{})
			if arrives == "before the call" {
				forwarder.Learn(users)
			}
			ctx := access.With(t.Context(), access.Caller{Addr: "client:1"})
			ctx, _, err := admit(metadata.NewIncomingContext(ctx, metadata.Pairs(tokenHeader, bearer+"secret")), forwarder, call)
			if err != nil {
				t.Fatal(err)
			}
			if arrives == "during the call" {
				forwarder.Learn(users)
			}
			sent, _ := metadata.FromOutgoingContext((&link{token: forwarder.Key}).withCredentials(ctx))
			if got := loginOf(metadata.NewIncomingContext(t.Context(), sent), leader).User(); got != "ann" {
				t.Errorf("the leader sees the user %q, want ann", got)
			}
		})
	}
}
