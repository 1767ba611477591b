// Package faults injects faults into a cluster of processes while clients use it, and records in
// the history each fault and the loss it may cause.
//
// Faults are injected one at a time, and the cluster gets time to recover after each, so that the
// checker can attribute its measurements to a single fault. The seed determines the order of the
// faults and their target nodes.
//
// The package does not check results. A fault that the environment cannot support is reported as
// skipped, with its name and the reason.
package faults

import (
	"context"
	"time"
)

// Cluster is the target of fault injection. Nodes are identified by name.
type Cluster interface {
	Sets() []string
	Allocs() []string
	Stores() []string
	// LeaderOf returns the name of a Set's leading store.
	LeaderOf(ctx context.Context, set string) (string, error)
	// Move migrates a fixed range, which holds half of the test's keys, from one Set to another. It
	// waits for the migration to end.
	Move(ctx context.Context, from, to string) error
	// Kill ends a process with SIGKILL and waits until it is gone.
	Kill(node string) error
	// Stop ends a process with SIGTERM and waits until it is gone.
	Stop(ctx context.Context, node string) error
	// Start starts a process again, and waits until it is ready.
	Start(ctx context.Context, node string) error
	// LoseMemory removes the arena of a dead AllocSvr.
	LoseMemory(node string) error
	// Replace makes a dead AllocSvr start as a new member of a pool. Cluster's methods still take its former name.
	Replace(node string) error
	// Pause and Continue are SIGSTOP and SIGCONT.
	Pause(node string) error
	Continue(node string) error
	// Drain moves all sections off an AllocSvr. Undrain makes it eligible for sections again.
	Drain(ctx context.Context, node string) error
	Undrain(ctx context.Context, node string) error
	// LeaseTTL is how long an owner keeps its sections without a heartbeat.
	LeaseTTL() time.Duration
}
