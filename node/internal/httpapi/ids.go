package httpapi

import (
	"encoding/json"
	"strconv"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// newIDsRequest is the JSON form of seqpb.NewIdsRequest. The ID kind comes from the URL path.
type newIDsRequest struct {
	Count        uint32      `json:"count"`
	Space        string      `json:"space"`
	Time         string      `json:"time"`
	Conversation string      `json:"conversation"`
	Name         string      `json:"name"`
	Above        json.Number `json:"above"`
}

func (a *API) newIDs(x *exchange) (any, error) {
	q := newIDsRequest{Count: 1, Above: "0"}
	if err := x.readJSON(&q, bodyMax); err != nil {
		return nil, err
	}
	above, err := strconv.ParseUint(q.Above.String(), 10, 64)
	if err != nil {
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "above %.40q: want an integer from 0 to 2^62", q.Above)
	}
	x.Waits(traffic.Forward) // The generators take their numbers as any client does.
	x.hasResult = true
	return a.cfg.Ids.New(x.Context(), &seqpb.NewIdsRequest{
		Kind: x.r.PathValue("kind"), Count: q.Count, Space: q.Space, Time: q.Time, Conversation: q.Conversation,
		Name: q.Name, Above: above,
	})
}

func (a *API) parseID(x *exchange) (any, error) {
	return a.cfg.Ids.Parse(x.Context(), &seqpb.ParseIdRequest{Kind: x.r.PathValue("kind"), Id: x.r.PathValue("id")})
}
