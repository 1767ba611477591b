// Package files provides shared helpers for atomic, durable writes and size-limited reads.
package files

import (
	"fmt"
	"io"
	"os"
)

// SettingsMax bounds configuration, token, certificate and key files.
const SettingsMax = 4 << 20

// ReadSettings reads a file of at most SettingsMax bytes. The limit also stops it from reading
// forever from a device or a pipe.
func ReadSettings(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, SettingsMax+1))
	if err == nil && len(b) > SettingsMax {
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB: check that it is the right file", path, SettingsMax>>20)
	}
	return b, err
}
