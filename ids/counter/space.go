package counter

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// A generator that counts in two spaces issues its IDs twice. So does one whose space is recovered from a file, which
// has no margin. New generators therefore count in terms.GeneratorSpace. One that has counters elsewhere keeps them.
//
// A generator's home key, ids/NAME/KIND, shows that it counts in a space. For segments, that key is the counter.

var (
	generatorKey = regexp.MustCompile(`(?s)^(ids/(.+)/(segment|snowflake|session|timeslot))((?:/(?:\d+|lanes|probe))*)$`)
	// minuteSuffix splits the rest of a key around its minute. A time slot's node comes before the minute.
	minuteSuffix = regexp.MustCompile(`^((?:/\d{1,3})?/)(\d{4,})(/.*)$`)
)

const (
	// minutesSearched covers every minute for which a generator can still issue IDs.
	minutesSearched = int64((ids.MessageAgeMax + ids.MessageAheadMax) / time.Minute)
	keysPerSearch   = 1000
	briefRead       = 250 * time.Millisecond
)

// checkSpace returns an error if a generator must not use a key of this space. above is the number that the key is about
// to be advanced to, or 0. The check precedes every reservation, because a recovery can remove the counters at any time.
func (c counter) checkSpace(ctx context.Context, key string, above int64) error {
	parts := generatorKey.FindStringSubmatch(key)
	if parts == nil {
		return nil
	}
	home, name, kind, suffix := parts[1], parts[2], parts[3], parts[4]
	if c.space == terms.GeneratorSpace {
		if kind != "segment" {
			return c.checkWorkersElsewhere(ctx, name, home, suffix)
		}
		return c.checkOtherSpaces(ctx, name, home, above)
	}
	found, err := c.findGenerator(ctx, home, suffix)
	_, confirmed := c.confirmed.Load(home)
	switch {
	case found:
		c.confirmed.Store(home, true)
		return nil
	case err != nil && confirmed && kind != "segment": // The home key's Set may be down, while this key's is not.
		return nil
	case err != nil:
		return err
	}
	c.confirmed.Delete(home)
	remedy := "use the space " + terms.GeneratorSpace
	if kind == "segment" {
		remedy += "; if the generator has issued IDs before, start it there above the largest"
	}
	return fmt.Errorf("%w space %.40q: the %s generator %q has no counters there, and a new one could repeat IDs: %s",
		ids.ErrInvalid, c.space, kind, name, remedy)
}

func (c counter) otherSpaces() (names []string) {
	for _, space := range c.client.Routes().Spaces {
		if space.Kind == terms.KindName && space.Name != c.space && !space.Dropped {
			names = append(names, space.Name)
		}
	}
	return names
}

// checkWorkersElsewhere refuses to start a time-based generator that has its home key in another space, where it
// reserves the same workers. These generators must start while a Set is down, so a read that fails refuses nothing.
func (c counter) checkWorkersElsewhere(ctx context.Context, name, home, suffix string) error {
	if _, confirmed := c.confirmed.Load(home); confirmed {
		return nil
	}
	brief, cancel := context.WithTimeout(ctx, briefRead)
	defer cancel()
	for _, space := range c.otherSpaces() {
		if last, _ := c.highest(brief, space, home, home+suffix); last == 0 {
			continue
		}
		found, err := c.findGenerator(ctx, home, suffix)
		if err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("%w space %q: the generator %q counts in the space %s: name that space, or use another name",
				ids.ErrInvalid, c.space, name, space)
		}
		break
	}
	c.confirmed.Store(home, true)
	return nil
}

// checkOtherSpaces refuses to start a segment generator below the IDs that it has issued from another space.
func (c counter) checkOtherSpaces(ctx context.Context, name, home string, above int64) error {
	others := c.otherSpaces()
	if _, confirmed := c.confirmed.Load(home); confirmed || len(others) == 0 {
		return nil
	}
	own, err := c.highest(ctx, c.space, home)
	if own > 0 {
		c.confirmed.Store(home, true)
	}
	if own > 0 || err != nil {
		return err
	}
	for _, space := range others {
		last, err := c.highest(ctx, space, home)
		if err != nil && !errors.Is(err, client.ErrUnauthorized) { // A user has no generator in a space that is closed to it.
			return err
		}
		if last > above {
			return fmt.Errorf("%w space %q: the segment generator %q has reached %d in the space %s: name that space, or use another name",
				ids.ErrInvalid, c.space, name, last, space)
		}
	}
	return nil
}

// findGenerator reports whether a generator has counters in the space. If it has only those of past minutes, it gets its
// home key, so that it is still found after any time without use.
func (c counter) findGenerator(ctx context.Context, home, suffix string) (bool, error) {
	last, err := c.highest(ctx, c.space, home)
	parts := minuteSuffix.FindStringSubmatch(suffix)
	if last > 0 || err != nil || parts == nil {
		return last > 0, err
	}
	next, _ := strconv.ParseInt(parts[2], 10, 64) // A generator's minute is far below the limit.
	next++
	keys := make([]string, minutesSearched)
	for i := range keys {
		keys[i] = home + parts[1] + strconv.FormatInt(next-int64(i), 10) + parts[3]
	}
	for some := range slices.Chunk(keys, keysPerSearch) {
		if last, err = c.highest(ctx, c.space, some...); last > 0 {
			_, err = c.client.AdvanceMany(ctx, []client.Target{{Key: client.Name(c.space, home), To: 1, IfNone: true}})
			return err == nil, err
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}

// highest returns the highest counter among some keys. It ignores keys that only a restore has advanced.
func (c counter) highest(ctx context.Context, space string, keys ...string) (last int64, err error) {
	marks := make([]client.Mark, len(keys))
	for i, key := range keys {
		marks[i].Key = client.Name(space, key)
	}
	found, err := c.client.Diff(ctx, marks)
	for _, d := range found {
		if d.Err == nil && !d.Unused() {
			last = max(last, d.Current)
		}
	}
	return last, err
}
