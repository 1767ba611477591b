// Package arena stores each key's last issued number (cur) and reserved upper bound (max) in shared
// memory, so that both survive a process crash.
//
// Guarantees:
//
//   - Issuing numbers is one compare-and-swap, with no lock and no heap allocation. Closing a key
//     stops even the calls that are already running.
//   - cur is stored before max. A crash between the two writes forces a new range reservation, and
//     never repeats a number.
//   - An earlier process's arena is fully verified before it is used. A single flipped bit is
//     either detected or lies in memory that is never read.
//   - Memory is reserved before it is touched, so a full file system causes a *FullError, never a
//     SIGBUS.
//   - A section that was closed reopens only with a higher epoch (ownership number).
//   - Issuing numbers and recording their request ID are atomic across crashes (see Note).
//
// Every counter satisfies cur ≤ max and max − cur < 2^48. A max of 0 means that the key is
// uninitialized, and the stores have its current value.
//
// Readers must hold the Guard while they look up or use a counter. Freed memory is reused only
// after all earlier readers have finished.
//
// The package does not decide which node may serve, does not talk to StoreSvr, and cannot detect
// that a running machine was reverted to a snapshot. All unsafe code is in package region.
package arena
