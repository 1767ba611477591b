package arena

import (
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Deprecated: Use package region.
type (
	File       = region.File
	FullError  = region.FullError
	Heap       = region.Heap
	InUseError = region.InUseError
	Region     = region.Region
)

// Deprecated: Use region.DefaultPath.
func DefaultPath(cluster, node, kind string) string { return region.DefaultPath(cluster, node, kind) }

// Deprecated: Use region.NewFile.
func NewFile(path string, bytesMax int64) *File { return region.NewFile(path, bytesMax) }

// Deprecated: Use region.NewHeap.
func NewHeap(name string, limit int64) *Heap { return region.NewHeap(name, limit) }

// Deprecated: Use Records.Take.
func (a *Arena) TakePage(s terms.Section) (*Page, error) { return a.Records.Take(s) }

// Deprecated: Use Records.Give.
func (a *Arena) GivePage(p *Page) { a.Records.Give(p) }

// Deprecated: Use Records.Move.
func (a *Arena) MovePage(p *Page, to terms.Section) *Page { return a.Records.Move(p, to) }

// Deprecated: Use Records.Pages.
func (a *Arena) Pages(s terms.Section) (pages []*Page, life uint64) { return a.Records.Pages(s) }

// Deprecated: Use Records.Life.
func (a *Arena) Life(s terms.Section) uint64 { return a.Records.Life(s) }

// Deprecated: Use Records.Since.
func (a *Arena) RecordsSince(s terms.Section) uint64 { return a.Records.Since(s) }

// Deprecated: Use Records.NoteSince.
func (a *Arena) NoteRecordsSince(s terms.Section, ms uint64) { a.Records.NoteSince(s, ms) }

// Deprecated: Use Records.OnAdopt.
func (a *Arena) OnAdopt(resumed func(sections uint32), commit func(Intent) error) {
	a.Records.OnAdopt(resumed, commit)
}

// Deprecated: Use Arena.Prefetch and Arena.Find.
func (a *Arena) Seek(k terms.Key) (Cell, bool) { return a.Find(k) }
