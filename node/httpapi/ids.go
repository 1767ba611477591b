package httpapi

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// newIDsRequest is a seqpb.NewIdsRequest whose kind is in the path.
type newIDsRequest struct {
	Count        uint32 `json:"count"`
	Space        string `json:"space"`
	Time         string `json:"time"`
	Conversation string `json:"conversation"`
}

func (a *API) newIDs(x *exchange) (any, error) {
	q := newIDsRequest{Count: 1}
	if err := readJSON(x.r, &q); err != nil {
		return nil, err
	}
	return a.cfg.Ids.New(x.Context(), &seqpb.NewIdsRequest{
		Kind: x.r.PathValue("kind"), Count: q.Count, Space: q.Space, Time: q.Time, Conversation: q.Conversation,
	})
}

func (a *API) parseID(x *exchange) (any, error) {
	return a.cfg.Ids.Parse(x.Context(), &seqpb.ParseIdRequest{Kind: x.r.PathValue("kind"), Id: x.r.PathValue("id")})
}
