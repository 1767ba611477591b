package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

// parallelHeads is how many heads are read at a time.
const parallelHeads = 8

// companion matches the checksums and signatures that backup scripts put next to a backup.
var companion = regexp.MustCompile(`(?i)\.((sha|md|crc|xxh|blake|b)[\d-]*(sums?)?|(check|ck)?sums?|sfv|(mini)?sig|asc|par2)(\.txt)?$`)

// Survey finds the copies that a command can see, and reads their heads. It chooses none.
type Survey struct {
	Exclude Exclusions
	// Notes receives a line for each copy that is excluded.
	Notes  io.Writer
	Copies []*Copy

	// homes has the folders that were given, and those of the named files. A recovery saves its result in each.
	homes []Place
	seen  map[string]bool
}

// AddNamed adds the files and folders that the operator has named, and the backups next to those files.
func (s *Survey) AddNamed(ctx context.Context, names []string) error {
	var beside []Place
	for _, name := range names {
		if IsFolder(name) || !s.firstSight(name) {
			continue
		}
		c, err := peekNamed(ctx, name)
		if len(names) > 1 && errors.Is(err, backup.ErrNotOne) && c.Set == "" && companion.MatchString(baseName(name)) {
			fmt.Fprintf(s.Notes, "ignoring the checksum or signature %s\n", name) // FILE.* matches these too.
			continue
		}
		if err != nil {
			return err
		}
		s.Copies, beside = append(s.Copies, c), append(beside, c.place)
		if target, err := filepath.EvalSymlinks(name); err == nil { // A link's neighbors are also those of its target.
			beside = append(beside, Dir(filepath.Dir(target)))
		}
		s.addHome(beside[len(beside)-1])
	}
	for _, name := range names {
		if !IsFolder(name) {
			continue
		}
		if err := s.AddFolder(ctx, name, InFolder); err != nil {
			return err
		}
	}
	for _, place := range beside {
		// That directory may hold anything, so only files that are named like backups are opened.
		if err := s.search(ctx, place, Nearby, namedLikeBackup); err != nil {
			return err
		}
	}
	return nil
}

// AddFolder adds the backups in a place that is meant for them, whatever their names are.
func (s *Survey) AddFolder(ctx context.Context, name string, origin Origin) error {
	place, err := placeOf(name, false)
	if err != nil {
		return err
	}
	if !s.excludesPlace(name, origin) {
		s.addHome(place)
	}
	return s.search(ctx, place, origin, func(string) bool { return true })
}

func (s *Survey) addHome(place Place) {
	if !slices.ContainsFunc(s.homes, func(p Place) bool { return canonical(p.String()) == canonical(place.String()) }) {
		s.homes = append(s.homes, place)
	}
}

// Excludes is like Exclusions.Has, and tells the operator.
func (s *Survey) Excludes(name string) bool {
	excluded := s.Exclude.Has(name)
	if excluded {
		fmt.Fprintf(s.Notes, "leaving out %s: numbers that only it has can repeat\n", name)
	}
	return excluded
}

// excludesPlace spares a folder that the operator has named. The exclusion then means something else, such as a Set of
// that name, or the bucket of which the folder is a replica.
func (s *Survey) excludesPlace(name string, origin Origin) bool {
	return origin != InFolder && s.Exclude.Has(name)
}

func (s *Survey) search(ctx context.Context, place Place, origin Origin, wanted func(name string) bool) error {
	isNew := s.firstSight(place.String())
	if s.excludesPlace(place.String(), origin) {
		if isNew {
			s.Excludes(place.String())
		}
		return nil
	}
	names, err := place.List(ctx)
	if err == nil && len(names) == 0 && origin == InFolder {
		err = errNoBackup
	}
	if err != nil && origin == InFolder {
		return fmt.Errorf("%s: %w", place, err)
	}
	if err != nil && isNew {
		s.Copies = append(s.Copies, &Copy{Name: place.String(), Err: err})
	}
	var found []*Copy
	var readers sync.WaitGroup
	slots := make(chan struct{}, parallelHeads)
	for _, name := range names {
		if !wanted(name) || !s.firstSight(name) || s.Excludes(name) {
			continue
		}
		c := &Copy{Name: name, Origin: origin, place: place, file: name}
		found = append(found, c)
		slots <- struct{}{}
		readers.Go(func() {
			c.Err = c.readHead(ctx)
			<-slots
		})
	}
	readers.Wait()
	s.Copies = append(s.Copies, filter(found, func(c *Copy) bool {
		if c.vanished() {
			return false
		}
		return c.Set != "" || namedLikeBackup(c.Name) && !companion.MatchString(baseName(c.Name))
	})...)
	return ctx.Err()
}

// vanished reports whether a running store's retention has deleted the copy since it was listed. A link to
// a missing file is still there.
func (c *Copy) vanished() bool {
	if !errors.Is(c.Err, fs.ErrNotExist) {
		return false
	}
	_, err := os.Lstat(c.file)
	return c.remote() || errors.Is(err, fs.ErrNotExist)
}

func (s *Survey) firstSight(name string) bool {
	if s.seen == nil {
		s.seen = map[string]bool{}
	}
	name = canonical(name)
	seen := s.seen[name]
	s.seen[name] = true
	return !seen
}

// WarnOfUnmatched reports the exclusions that name no copy, place, Set or member that the survey knows.
func (s *Survey) WarnOfUnmatched(others ...string) {
	for _, name := range s.Exclude {
		knows := func(c *Copy) bool {
			return c.Meta != nil && (slices.Contains(c.Sets, name) || c.Meta.Stores[name].ID != "")
		}
		seen := s.seen[canonical(name)] || bucket.IsURL(name) && slices.ContainsFunc(slices.Collect(maps.Keys(s.seen)), Exclusions{name}.Has)
		if !seen && !Exclusions(others).Has(name) && first(s.Copies, knows) == nil {
			fmt.Fprintf(s.Notes, "warning: %s matches no copy\n", Flag(name))
		}
	}
}
