//go:build !linux

package main

import (
	"errors"
	"syscall"
)

// sandboxAttr returns an error, because only Linux has namespaces.
func sandboxAttr() (*syscall.SysProcAttr, error) { return nil, errors.New("needs Linux") }
