// Package app holds what all seqctl commands share: the global flags, connecting to a server or
// leader, and printing results and errors.
package app
