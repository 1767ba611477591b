package operations

import (
	"fmt"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
)

func printSlow(a *app.App, r *traffic.Report) {
	if len(r.Slow) == 0 {
		if len(r.Missing)+len(r.Lost)+len(r.NoSlowLog) == 0 {
			fmt.Fprintln(&a.Out, "no slow requests or pauses in the last hour")
		}
		return
	}
	table := app.NewTable("ENDED", "NODE", ">TOOK", "MAIN CAUSE", "OPERATION", "SPACE", ">KEYS", "USER", "RESULT")
	for _, s := range r.Slow {
		ended, took := s.Ended.Local().Format(time.TimeOnly), fmt.Sprintf("%.0f ms", s.TotalMS)
		if s.Operation == "" {
			table.Row(ended, s.Node, took, "the process was paused", "", "", "", "", "")
			continue
		}
		cause := fmt.Sprintf("%s, %.0f ms", s.Cause, s.CausesMS[s.Cause])
		table.Row(ended, s.Node, took, cause, s.Operation, s.Space, strconv.FormatUint(s.Keys, 10), s.User, s.Result)
	}
	a.PrintTable(table)
	if r.SlowOmitted > 0 {
		fmt.Fprintf(&a.Out, "\nSince they started, the nodes have omitted %d more in favour of slower ones.\n", r.SlowOmitted)
	}
}
