package numbers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/backupstream"
	"github.com/seqsvr/seqsvr/cmd/seqctl/operations"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

type uidList struct {
	uids   []uint64
	others int
	// floor is the counter value of keys that have no stored record. It is above 0 after a restore.
	floor terms.Seq
}

// listUIDs returns the sorted uids of a space, from a backup stream of every Set.
func listUIDs(ctx context.Context, a *app.App, space string) (list uidList, err error) {
	before, err := operations.AllSets(ctx, a, "")
	if err != nil {
		return list, err
	}
	for i := range before {
		if err := list.addSet(ctx, a, &before[i], space); err != nil {
			return list, fmt.Errorf("listing the keys of Set %s: %w", before[i].Name, err)
		}
	}
	after, err := operations.AllSets(ctx, a, "")
	if err != nil {
		return list, err
	}
	// The Sets are read at different times, so a key that migrated in between may have been missed.
	if !slices.EqualFunc(before, after, func(x, y answers.Set) bool { return slices.Equal(x.Ranges, y.Ranges) }) {
		return list, errors.New("keys are moving between Sets: retry after the move")
	}
	slices.Sort(list.uids)
	list.uids = slices.Compact(list.uids)
	return list, nil
}

func (list *uidList) addSet(ctx context.Context, a *app.App, set *answers.Set, space string) error {
	var fetch sync.WaitGroup
	var fetchErr error
	r, w := io.Pipe()
	fetch.Go(func() {
		fetchErr = operations.AtSet(ctx, a, set, func(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
			return backupstream.Fetch(ctx, conn, &seqpb.BackupRequest{Transient: true}, w)
		})
		w.CloseWithError(fetchErr)
	})
	summary, err := backup.Read(r, func(c backup.Counter) error {
		if c.Space.Name == space {
			list.uids = append(list.uids, c.Key.UID())
		} else {
			list.others++
		}
		return nil
	})
	r.CloseWithError(err)
	fetch.Wait()
	if fetchErr != nil {
		return fetchErr
	}
	list.floor = max(list.floor, summary.Untouched)
	return err
}
