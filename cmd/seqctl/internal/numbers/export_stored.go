package numbers

import (
	"context"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// eachStored visits every counter once, in a backup stream of the Set that owns it. It returns the value of keys
// that have no stored record in the exported spaces, which is above 0 after a restore with a margin.
func (ex *exporting) eachStored(ctx context.Context, visit func(backup.Counter) error) (floor terms.Seq, err error) {
	a := ex.App
	before, err := operations.AllSets(ctx, a)
	if err != nil {
		return 0, err
	}
	owners := newOwners(before)
	for i := range before {
		meta, err := operations.EachCounter(ctx, a, &before[i], func(c backup.Counter) error {
			if owner, err := owners.of(c); err != nil || owner != i {
				return err
			}
			return visit(c)
		})
		if err != nil {
			return 0, fmt.Errorf("listing the keys of Set %s: %w", before[i].Name, err)
		}
		for _, space := range meta.Spaces() {
			if ex.keys.targetSpace(space.Name) != nil {
				floor = max(floor, meta.UntouchedIn(space.ID))
			}
		}
	}
	after, err := operations.AllSets(ctx, a)
	if err != nil {
		return 0, err
	}
	// The Sets are read at different times, so a key that migrated in between may have been missed.
	if !slices.EqualFunc(before, after, func(x, y answers.Set) bool { return slices.Equal(x.Ranges, y.Ranges) }) {
		return 0, errKeysMoving
	}
	return floor, nil
}

// addUnlisted counts the counters of the exported spaces that the key list lacks. With --all, it exports
// them.
func (ex *exporting) addUnlisted(ctx context.Context) error {
	type counter struct {
		space *terms.Space
		key   terms.Key
		most  terms.Seq
	}
	var unlisted []counter
	count, others := 0, 0
	floor, err := ex.eachStored(ctx, func(c backup.Counter) error {
		if space := ex.keys.targetSpace(c.Space.Name); space == nil {
			others++
		} else if !ex.listed[c.Key] {
			if count++; ex.all {
				unlisted = append(unlisted, counter{space, c.Key, c.Most})
			}
		}
		return nil
	})
	switch {
	case err != nil && (ex.all || ctx.Err() != nil):
		return err
	case err != nil:
		warn(ex.App, "counters that the key list lacks are left out, and could not be counted: %v", app.OneLine(err))
	case ex.all && floor > 0:
		return fmt.Errorf("after a restore, keys without a counter may have issued numbers up to %d, which no table can express: "+
			"use seqctl backup and recover from that file, or list every key with --keys and omit --all", floor)
	case floor > 0:
		warn(ex.App, "left out %d counters that the key list lacks; after a restore, keys without a counter may have issued numbers up to %d too: "+
			"a recovery from a backup moves all of them", count, floor)
	case !ex.all && count > 0:
		warn(ex.App, "left out %d counters that the key list lacks, and that would restart at 1: --all includes them", count)
	case ex.all && others > 0 && !ex.keys.spaceGiven:
		warn(ex.App, "left out %d counters in other spaces: export them with --space", others)
	}
	for _, c := range unlisted {
		if c.space.Kind == terms.KindUID {
			err = ex.addUID(ctx, c.space.Name, c.key.UID())
		} else {
			err = ex.write(counters.Row{Fingerprint: fingerprintText(c.space.Name, c.key), Number: int64(c.most)})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
