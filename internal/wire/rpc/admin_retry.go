package rpc

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// Retry says whether an RPC may be sent again after its reply was lost.
type Retry int

const (
	unclassified Retry = iota
	// Unsafe RPCs must not be retried: a retry could take effect twice, or report a false failure.
	Unsafe
	// Idempotent RPCs may be retried, but they can be slow, so a slow attempt is not abandoned.
	Idempotent
	// Quick RPCs are idempotent and answered promptly, so a slow attempt may be abandoned.
	Quick
)

// Safe reports whether the RPC may be retried.
func (r Retry) Safe() bool { return r >= Idempotent }

// RetryOf reports whether an admin request is safe to retry. All callers share this classification.
func RetryOf(request any) Retry {
	switch q := request.(type) {
	case *seqpb.StatusRequest, *seqpb.SetListRequest, *seqpb.SetMovesRequest, *seqpb.UserListRequest,
		*seqpb.CutoverGetRequest, *seqpb.EventsRequest, *seqpb.SetLeaseRequest, *seqpb.TopRequest:
		return Quick
	case *seqpb.RecordEventRequest: // A repeated audit entry is better than a missing one.
		return Quick
	case *seqpb.SetAbortRequest, *seqpb.SpaceAddRequest, *seqpb.SpaceSetRequest, *seqpb.MoveLeaderRequest,
		*seqpb.RedisMapRequest, *seqpb.LogoutRequest:
		return Idempotent
	case *seqpb.DrainRequest:
		return onlyIf(!q.GetRemove(), Quick)
	case *seqpb.RebalanceRequest:
		return onlyIf(q.GetDryRun(), Idempotent)
	case *seqpb.SetMoveRequest:
		return onlyIf(q.GetDryRun(), Idempotent)
	case *seqpb.AddStoreRequest, *seqpb.RemoveStoreRequest, *seqpb.BackupRequest, *seqpb.ReopenSetRequest,
		*seqpb.RestartRequest, *seqpb.SetCreateRequest, *seqpb.SetRetireRequest, *seqpb.UserAddRequest,
		*seqpb.UserRemoveRequest, *seqpb.CutoverBeginRequest, *seqpb.CutoverEndRequest:
		return Unsafe
	}
	return unclassified
}

func onlyIf(condition bool, r Retry) Retry {
	if condition {
		return r
	}
	return Unsafe
}
