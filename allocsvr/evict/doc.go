// Package evict removes idle keys from memory, and the least recently used keys when the arena is
// full.
//
// An Evicter scans the arena's pages in repeated passes, called laps. A key that has been unused
// for long enough is evicted individually. Under memory pressure whole pages are evicted, oldest
// first (pace.go). This package only selects the keys; package sections returns them to the stores.
package evict
