// Package raise keeps the former import path of step policies and the range reservation queue.
//
// Deprecated: Use packages sections and storelink.
package raise

import (
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Deprecated: Use sections.Steps.
type Steps = sections.Steps

// Deprecated: Use package sections.
const (
	AdaptiveMaxMax      = sections.AdaptiveMaxMax
	DefaultAdaptiveKeys = sections.DefaultAdaptiveKeys
	DefaultMax          = sections.DefaultMax
	DefaultMin          = sections.DefaultMin
	DefaultTarget       = sections.DefaultTarget
	TargetMax           = sections.TargetMax
	TargetMin           = sections.TargetMin
)

// Deprecated: Use sections.Fixed.
func Fixed(step terms.Seq) Steps { return sections.Fixed(step) }

// Deprecated: Use package storelink.
type (
	Config   = storelink.QueueConfig
	Executor = storelink.Executor
	Item     = storelink.Item
	Lane     = storelink.Lane
	Queue    = storelink.Queue
	Stats    = storelink.Stats
)

// Deprecated: Use package storelink.
const (
	DefaultBatchOps      = storelink.DefaultBatchOps
	DefaultPrefetchDelay = storelink.DefaultPrefetchDelay
	DefaultPrefetchKeys  = storelink.DefaultPrefetchKeys
	DefaultQueueMax      = storelink.DefaultQueueMax
	DefaultRetryMax      = storelink.DefaultRetryMax
	DefaultRetryMin      = storelink.DefaultRetryMin
	Urgent               = storelink.Urgent
	HandBack             = storelink.HandBack
	Prefetch             = storelink.Prefetch
)

// Deprecated: Use package storelink.
var (
	ErrClosed = storelink.ErrClosed
	ErrFull   = storelink.ErrFull
	ErrMoot   = storelink.ErrMoot
)

// Deprecated: Use storelink.NewQueue.
func NewQueue(cfg Config) *Queue { return storelink.NewQueue(cfg) }
