// Package quiet hides the warning about the Go version that dynamicgo prints when a program starts. Kitex
// links dynamicgo for generic calls, which seqsvr never makes, and the warning has no switch. Only the
// commands may import this package, because it also discards what other packages print meanwhile.
//
// Go initializes packages in the order of their paths, each as soon as its imports are done. Package mute
// needs only os, so it runs before the warning, which needs fmt. This package also needs fmt, and its path
// sorts after that of the warning.
package quiet

import (
	_ "fmt" // for the order of initialization

	"github.com/seqsvr/seqsvr/cmd/internal/quiet/mute"
)

func init() { mute.Undo() }
