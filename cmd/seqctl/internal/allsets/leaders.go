package allsets

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/node/answers"
)

// Leaders divides the Sets that a command works on.
type Leaders struct {
	// Ready has the Sets that are bootstrapped and have a leader. Only their status is complete.
	Ready []answers.Set
	// Down has an error for each other Set.
	Down []error
}

// AwaitLeaders waits up to --timeout until all Sets are ready, or the named one. It fails if it cannot
// tell which Sets there are.
func AwaitLeaders(ctx context.Context, a *app.App, only string) (Leaders, error) {
	for began := time.Now(); ; {
		v, err := Ask(ctx, a)
		if err != nil {
			return Leaders{}, err
		}
		found := v.leaders(only)
		exists := len(found.Ready)+len(found.Down) > 0
		listed := v.unlisted == nil || only != "" && exists
		late := time.Since(began) >= a.Timeout
		switch {
		case ctx.Err() != nil:
		case !listed && late:
			return Leaders{}, v.Incomplete()
		case !listed:
		case !exists:
			return Leaders{}, cli.Usagef("there is no set %q: see seqctl status", only)
		case len(found.Down) == 0 || late:
			return found, nil
		}
		if !notify.Pause(ctx, app.AdminRetry) {
			return Leaders{}, app.Interruption(app.AdminCall{Interrupted: "nothing was changed"})
		}
	}
}

func (v *View) leaders(only string) (l Leaders) {
	for _, s := range v.Sets {
		switch {
		case only != "" && s.Name != only:
		case s.Sections == 0 || s.Said.Leader() == nil:
			l.Down = append(l.Down, fmt.Errorf("set %s has no leader that can be reached: see seqctl status", s.Name))
		default:
			l.Ready = append(l.Ready, s)
		}
	}
	return l
}
