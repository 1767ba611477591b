// Package quiet hides the warning about the Go version that dynamicgo prints when a program starts. Kitex
// links dynamicgo for generic calls, which seqsvr never makes, and the warning has no switch.
//
// Go initializes packages in the order of their paths, each as soon as its imports are done. Package mute
// needs only os, so it runs before the warning, which needs fmt. This package also needs fmt, and its path
// sorts after that of the warning.
package quiet

import (
	_ "fmt" // for the order of initialization

	"github.com/seqsvr/seqsvr/internal/wire/rpc/quiet/mute"
)

func init() { mute.Undo() }
