//go:build !linux

package powercut

import (
	"errors"
	"os"
)

func shutDown(*os.File) error { return errors.ErrUnsupported }
