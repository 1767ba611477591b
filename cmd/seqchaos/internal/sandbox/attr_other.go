//go:build !linux

package sandbox

import (
	"errors"
	"syscall"
)

// Attr returns an error, because only Linux has namespaces.
func Attr() (*syscall.SysProcAttr, error) { return nil, errors.New("needs Linux") }
