package operations

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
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
			d := &drain{App: a, node: args[0], request: &seqpb.DrainRequest{Node: args[0]}}
			err := atSetOf(c.Context(), a, d.node, app.AdminCall{
				Lasts: true, Repeatable: rpc.RetryOf(d.request).Safe(), Heard: func() time.Time { return d.heardAt },
				Interrupted: fmt.Sprintf("the drain of %s continues in the cluster if it has begun: follow it with seqctl drain %s, or stop it with seqctl undrain %s", d.node, shell.Quote(d.node), shell.Quote(d.node)),
			}, d.follow)
			if err != nil {
				return err
			}
			j := d.total()
			t := app.NewTable("NODE", ">MOVED", ">MS", ">LOST")
			a.ResultRow(j, t, j.Node, j.Moved, j.MS, a.BadIf(j.Lost > 0, j.Lost))
			a.PrintTable(t)
			return nil
		},
	}
}

// drain tracks the progress of draining a node. It sums the progress across leader changes, because
// each new leader counts from zero.
type drain struct {
	*app.App
	node    string
	request *seqpb.DrainRequest
	// d.before is the total progress that earlier leaders reported. d.last is the current leader's
	// latest report.
	before, last answers.Drained
	heardAt      time.Time
}

func (d *drain) total() answers.Drained {
	return answers.Drained{Node: d.node, Moved: d.before.Moved + d.last.Moved, MS: d.before.MS + d.last.MS, Lost: d.before.Lost + d.last.Lost}
}

func (d *drain) follow(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
	d.before, d.last = d.total(), answers.Drained{}
	// The goroutine sets the next two variables before it closes the channel, so they are safe to
	// read once the channel is closed.
	var refusal *seqpb.Refusal
	var err error
	messages := make(chan *seqpb.DrainProgress)
	receive := rpc.ForwardStream((*rpc.AdminConn).Drain, d.request, func(m *seqpb.DrainProgress) error { messages <- m; return nil })
	go func() {
		defer close(messages)
		refusal, err = receive(ctx, conn)
	}()
	shown, began := app.NewProgress(d.App, "drain "+d.node, "sections"), time.Now()
	defer shown.End()
	var last *seqpb.DrainProgress
	for {
		select {
		case m, open := <-messages:
			switch {
			case !open && refusal == nil && err == nil && !last.GetDone():
				return nil, app.ErrBrokenOff
			case !open:
				return refusal, err
			case m.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NONE:
				continue
			}
			last, d.heardAt = m, time.Now()
			d.last = answers.Drained{Moved: m.Moved, MS: m.Ms, Lost: m.Lost}
			if !m.Done {
				shown.Draw(uint64(m.Moved), uint64(m.Moved+m.Remaining))
			}
		case <-shown.Line.C:
			if last == nil {
				shown.Say("no answer from a leader after %v: a majority of the stores may be down", time.Since(began).Round(time.Second))
				continue
			}
			shown.Say("%d of %d sections moved after %v", d.last.Moved, d.last.Moved+last.Remaining, time.Since(began).Round(time.Second))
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
			q := &seqpb.DrainRequest{Node: args[0]}
			undrain := rpc.ForwardUnary(new(*seqpb.UndrainReply), (*rpc.AdminConn).Undrain, q)
			if err := atSetOf(c.Context(), a, args[0], app.AdminCall{Repeatable: rpc.RetryOf(q).Safe()}, undrain); err != nil {
				return err
			}
			a.Result(answers.Undrained{Node: args[0]}, "%s takes sections again\n", args[0])
			return nil
		},
	}
}
