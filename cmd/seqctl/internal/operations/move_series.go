package operations

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// announceEvery is the time between two lines about a long series of migrations.
const announceEvery = 10 * time.Second

// moveSeries runs a command's migrations in turn. It reports the start of each only if there are few.
type moveSeries struct {
	app       *app.App
	count     int
	announced time.Time
}

func (s *moveSeries) isLong() bool { return s.count > brief.Few }

// announce prints a line about the next migration, if one is due.
func (s *moveSeries) announce(format string, args ...any) {
	if !s.isLong() || time.Since(s.announced) >= announceEvery {
		s.announced = time.Now()
		fmt.Fprintf(s.app.Err, format+"\n", args...)
	}
}

// run runs a migration to its end, and fails if it was aborted.
func (s *moveSeries) run(ctx context.Context, move balanceMove) (*seqpb.MoveStatus, error) {
	started, err := requestMove(ctx, s.app, moveRequest(move))
	if err != nil {
		return nil, err
	}
	if !s.isLong() {
		warnOfMove(s.app, started)
	}
	ended, err := awaitMove(ctx, s.app, started, !s.isLong())
	if err == nil && ended.State != answers.MoveDone {
		return nil, fmt.Errorf("move %d was aborted: %s", ended.Id, cmp.Or(ended.Reason, "no reason given"))
	}
	return ended, err
}
