package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func DrainCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "drain NODE",
		Short: "Move every section off an AllocSvr; callers notice nothing",
		Long: `Move every section of an AllocSvr to the others, without losing a number or failing
a call. The node gets no sections until undrain. The command returns when none is left.
If it is interrupted, the drain continues; run it again to follow the progress.`,
		Example: `  seqctl drain a1
  seqctl drain a1 --output json
  seqctl undrain a1`,
		Args: app.OneNode,
		RunE: func(c *cobra.Command, args []string) error {
			d := &drain{App: a, node: args[0]}
			err := atSetOf(c.Context(), a, d.node, app.AdminCall{
				Lasts: true, Repeatable: true, Heard: func() time.Time { return d.heardAt },
				Interrupted: fmt.Sprintf("the drain of %s continues in the cluster: follow it with seqctl drain %s, or stop it with seqctl undrain %s", d.node, d.node, d.node),
			}, d.follow)
			if err != nil {
				return err
			}
			j := d.total()
			if a.AsJSON(j) {
				return nil
			}
			t := app.NewTable("NODE", ">MOVED", ">MS", ">LOST")
			t.Row(j.Node, j.Moved, j.MS, a.BadIf(j.Lost > 0, j.Lost))
			a.PrintTable(t)
			return nil
		},
	}
}

// drain is one drain as followed through one or several leaders: each counts
// from where it took over.
type drain struct {
	*app.App
	node string
	// before is the sum of what earlier leaders reported last; last is the present one's.
	before, last answers.Drained
	// heardAt is when the last progress came.
	heardAt time.Time
}

func (d *drain) total() answers.Drained {
	return answers.Drained{Node: d.node, Moved: d.before.Moved + d.last.Moved, MS: d.before.MS + d.last.MS, Lost: d.before.Lost + d.last.Lost}
}

type drainMessage struct {
	*seqpb.DrainProgress
	err error
}

// follow asks for the drain and reports its progress until it is done.
func (d *drain) follow(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
	d.before, d.last = d.total(), answers.Drained{}
	w, err := conn.Drain(ctx, &seqpb.DrainRequest{Node: d.node})
	if err != nil {
		return nil, err
	}
	var receiver sync.WaitGroup
	messages, done := make(chan drainMessage), make(chan struct{})
	receiver.Go(func() {
		for {
			p, err := w.Recv()
			select {
			case messages <- drainMessage{p, err}:
			case <-done:
				return
			}
			if err != nil {
				return
			}
		}
	})
	defer receiver.Wait()
	defer close(done)
	defer w.Close()
	shown, began := app.NewProgress(d.App, "drain "+d.node, "sections"), time.Now()
	defer shown.End()
	var remaining uint32
	for {
		select {
		case m := <-messages:
			switch {
			case errors.Is(m.err, io.EOF):
				return nil, app.ErrBrokenOff
			case m.err != nil:
				return nil, m.err
			case m.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NONE:
				return m.Refusal, nil
			}
			d.heardAt = time.Now()
			d.last = answers.Drained{Moved: m.Moved, MS: m.Ms, Lost: m.Lost}
			if m.Done {
				return nil, nil
			}
			remaining = m.Remaining
			shown.Draw(uint64(m.Moved), uint64(m.Moved+m.Remaining))
		case <-shown.Line.C:
			shown.Say("%d of %d sections moved after %v", d.last.Moved, d.last.Moved+remaining, time.Since(began).Round(time.Second))
		}
	}
}

func UndrainCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "undrain NODE",
		Short: "Let a drained AllocSvr have sections again",
		Example: `  seqctl undrain a1
  seqctl undrain a1 --output json`,
		Args: app.OneNode,
		RunE: func(c *cobra.Command, args []string) error {
			undrain := func(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
				rep, err := conn.Undrain(ctx, &seqpb.DrainRequest{Node: args[0]})
				return rep.GetRefusal(), err
			}
			if err := atSetOf(c.Context(), a, args[0], app.AdminCall{Repeatable: true}, undrain); err != nil {
				return err
			}
			if !a.AsJSON(answers.Undrained{Node: args[0]}) {
				fmt.Fprintf(&a.Out, "%s takes sections again\n", args[0])
			}
			return nil
		},
	}
}
