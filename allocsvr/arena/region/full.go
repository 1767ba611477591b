package region

import "fmt"

// InUseError: another process holds the arena.
type InUseError struct{ Path string }

func (e *InUseError) Error() string {
	return fmt.Sprintf("arena %s is in use by another process: stop that process, or give this node an arena path of its own", e.Path)
}

// FullError: no memory could be reserved for another key.
type FullError struct {
	Path string
	// Need is how many bytes the file would have had, Limit how many it may have
	// (0: the file system refused).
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
