// Package region provides an arena's memory, which outlives the process. The memory is either a
// locked file in shared memory or, for simulations, a part of the Go heap.
//
// Memory never moves, and is reserved before it is touched, so a full file system causes a
// *FullError instead of a SIGBUS.
package region
