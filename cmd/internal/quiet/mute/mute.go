// Package mute discards standard error until Undo is called. It must import only os: see package quiet.
package mute

import "os"

// Undo restores standard error.
var Undo = func() {}

func init() {
	if null, err := os.Open(os.DevNull); err == nil {
		// The file changes in place, because a package that starts meanwhile may keep the pointer.
		stderr := *os.Stderr
		*os.Stderr = *null
		Undo = func() { *os.Stderr = stderr; _ = null.Close() }
	}
}
