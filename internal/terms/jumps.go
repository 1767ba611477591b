package terms

import (
	"context"
	"crypto/rand"
)

// This file describes large increases of counters, which cannot be undone and are therefore
// audited.

// LargeJump is the least increase that is audited. A restore's default margin covers only twice as much.
const LargeJump = 1_000_000

// These are the kinds of Job.
const (
	Import  = "import"
	Restore = "restore"
	Cutover = "cutover"
)

// IsJob reports whether the text is a kind of Job.
func IsJob(kind string) bool { return kind == Import || kind == Restore || kind == Cutover }

// Job is a command that advances many counters. It gets one audit entry, however many calls it makes
// to however many nodes.
type Job struct{ Kind, ID, Summary string }

// NewJob returns a Job with a random ID.
func NewJob(kind, summary string) Job { return Job{Kind: kind, ID: rand.Text()[:10], Summary: summary} }

// Origin tells the server where an advance comes from. It travels in the context of an SDK call,
// because only this project's own commands and nodes set it.
type Origin struct {
	Job Job
	// Forwarded means that the calling node audits the advance, because it knows the user.
	Forwarded bool
}

type originKey struct{}

// WithOrigin returns a context whose advances carry the given origin.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the origin of a context, or the zero Origin.
func OriginOf(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}
