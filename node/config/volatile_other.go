//go:build !linux

package config

// inMemory detects in-memory file systems only on Linux.
func inMemory(string) bool { return false }
