// Package dedupe keeps the former import path of the deduplication cache.
//
// Deprecated: Use package requestid.
package dedupe

import "github.com/seqsvr/seqsvr/allocsvr/requestid"

// Deprecated: Use package requestid.
type (
	Digest        = requestid.Digest
	Entry         = requestid.Entry
	Export        = requestid.Export
	ID            = requestid.ID
	Kind          = requestid.Kind
	MismatchError = requestid.MismatchError
	Options       = requestid.Options
	Outcome       = requestid.Outcome
	SpaceOptions  = requestid.SpaceOptions
	Stats         = requestid.Stats
	Table         = requestid.Window
	Token         = requestid.Token
)

// Deprecated: Use package requestid.
const (
	DefaultEntriesMax = requestid.DefaultEntriesMax
	DefaultWindow     = requestid.DefaultWindow
	Miss              = requestid.Miss
	Hit               = requestid.Hit
	Busy              = requestid.Busy
)

// Deprecated: Use package requestid.
var (
	ErrMoved    = requestid.ErrMoved
	ErrNotReady = requestid.ErrNotReady
)

// Deprecated: Use requestid.NewWindow.
func New(o Options) *Table { return requestid.NewWindow(o) }

// Deprecated: Use requestid.DecodeExport.
func DecodeExport(b []byte) (Export, error) { return requestid.DecodeExport(b) }
