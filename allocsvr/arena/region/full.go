package region

import "fmt"

// InUseError reports that another process holds the arena's lock.
type InUseError struct{ Path string }

func (e *InUseError) Error() string {
	return fmt.Sprintf("arena %s is in use by another process: stop that process, or give this node an arena path of its own", e.Path)
}

// FullError reports that the arena cannot reserve more memory.
type FullError struct {
	Path string
	// Need is the requested size in bytes, and Limit is the maximum size. Limit is 0 if the file
	// system rejected the request.
	Need, Limit int64
	Err         error
}

func (e *FullError) Error() string {
	if e.Limit > 0 {
		return fmt.Sprintf("arena %s is full: %d bytes needed, %d allowed: increase arena_max_mb, enable eviction with arena_high_water, or add a node", e.Path, e.Need, e.Limit)
	}
	return fmt.Sprintf("arena %s cannot grow to %d bytes: %v: make its file system larger (containers get 64 MB of /dev/shm unless told otherwise), or put the arena on another path", e.Path, e.Need, e.Err)
}

func (e *FullError) Unwrap() error { return e.Err }
