package chaos

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// moveSteps lists the migration states that `seqctl set status` reports, in order. An aborted
// migration enters "aborting" instead of its remaining states.
var moveSteps = []string{"prepare", "copying", "frozen", "sealed", "committed", "done", "aborting"}

// moveWatch polls the state of one migration at a high rate.
type moveWatch struct {
	t              *testing.T
	id             uint64
	directory      *rpc.AdminConn
	source, target *rpc.SetsConn
	from, to       string
	clusterID      string
	ctl            *ctlRun
	seen           time.Time
}

// watchMove prepares to watch a migration between two Sets. The migration need not have started.
func (f *fleet) watchMove(t *testing.T, id uint64, from, to string) *moveWatch {
	t.Helper()
	w := &moveWatch{t: t, id: id, from: from, to: to}
	st, err := f.p.Status(t.Context())
	must(t, err)
	w.clusterID = st.ClusterId
	w.directory, err = rpc.Dialer{}.Admin(f.leaderOf(t, "s1").RPCAddr)
	must(t, err)
	w.source, err = rpc.Dialer{}.Sets(f.leaderOf(t, from).RPCAddr)
	must(t, err)
	w.target, err = rpc.Dialer{}.Sets(f.leaderOf(t, to).RPCAddr)
	must(t, err)
	return w
}

func (w *moveWatch) close() {
	_ = w.directory.Close()
	_ = w.source.Close()
	_ = w.target.Close()
}

// poll returns the migration's status, or nil if the directory's leader does not reply or does not
// know the migration yet.
func (w *moveWatch) poll(ctx context.Context) *seqpb.MoveStatus {
	m, _ := w.ask(ctx)
	return m
}

// ask queries the directory's leader. It returns nil and no error if the migration has not started.
func (w *moveWatch) ask(ctx context.Context) (*seqpb.MoveStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	rep, err := w.directory.SetMoves(ctx, &seqpb.SetMovesRequest{Id: w.id})
	switch {
	case err != nil:
		return nil, err
	case len(rep.Moves) == 1:
		return rep.Moves[0], nil
	case rep.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_INVALID:
		return nil, errors.New(rep.Refusal.GetMessage())
	}
	return nil, nil
}

// Waits until the migration is in one of the given steps and has transferred at least the given
// number of chunks. Returns false if the migration ends first, or if seqctl exits without starting
// it.
func (w *moveWatch) until(ctx context.Context, parts uint32, steps ...string) (m *seqpb.MoveStatus, in bool) {
	for ; ctx.Err() == nil; pause(w.t, 200*time.Microsecond) {
		failed := w.ctl.over()
		m = w.poll(ctx)
		if m != nil && w.seen.IsZero() {
			w.seen = time.Now()
		}
		switch {
		case m == nil && failed:
			return nil, false
		case m == nil:
		case slices.Contains(steps, m.State) && (m.Parts >= parts || m.State == "done"):
			return m, true
		case isOver(m):
			return m, false
		}
	}
	return m, false
}

func isOver(m *seqpb.MoveStatus) bool { return m.State == "done" || m.State == "aborted" }

// stillIn reports whether the migration is still in the same step as in an earlier status. If the
// directory's leader is down, it estimates the step by asking the source and target Sets.
func (w *moveWatch) stillIn(ctx context.Context, was *seqpb.MoveStatus) bool {
	if was.State == "done" {
		return true
	}
	if m, err := w.ask(ctx); err == nil {
		return m == nil && was.State == "prepare" || m.GetState() == was.State && m.GetParts() == was.Parts
	}
	out, in := w.phase(ctx, w.source, w.from), w.phase(ctx, w.target, w.to)
	switch was.State {
	case "prepare":
		return out.Part == 0 && in.Part == 0
	case "copying":
		return out.Part == 0 || out.Phase == "thawed" || out.Phase == "gone" && in.Phase != "active" || out.Part < in.Part
	case "frozen":
		return out.Phase == "frozen"
	case "sealed":
		return out.Phase == "sealed"
	case "committed":
		return out.Phase == "sealed" || out.Phase == "gone" && out.Part == in.Part
	case "aborting":
		return out.Phase != "thawed"
	}
	return false
}

func (w *moveWatch) phase(ctx context.Context, of *rpc.SetsConn, set string) *seqpb.PartStateReply {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	rep, err := of.PartState(ctx, &seqpb.PartStateRequest{ClusterId: w.clusterID, Set: set, Move: w.id})
	if err != nil {
		return &seqpb.PartStateReply{}
	}
	return rep
}
