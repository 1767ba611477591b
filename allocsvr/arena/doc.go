// Package arena stores each key's last issued number (cur) and durable bound (max) in shared
// memory, so that both survive a process crash.
//
// Guarantees:
//
//   - Take is one compare-and-swap, with no lock and no allocation. A closed key issues no more
//     numbers, even to callers that were already in Take.
//   - cur is stored before max. A process killed between the two writes leaves a key that needs a
//     new range reservation, never a key that repeats a number.
//   - A previous process's arena is used only after its identity, section table, directory and all
//     cells are verified. A single flipped bit is either detected or lies in memory that is never
//     read.
//   - Memory is reserved before it is touched, so a full file system causes a *FullError, never a
//     SIGBUS.
//   - A section's epoch only increases, and a closed section reopens only at a higher epoch.
//   - A Note makes issuing numbers atomic with recording the request: after a crash, either both
//     happened or neither did.
//
// A used cell satisfies cur ≤ max and max − cur < 2^48. If max is 0, the key is uninitialized
// and has nothing to release: either the key is new, or an update was interrupted after StoreSvr
// had already learned cur.
//
// Readers hold the Guard around Find and every use of the Cell. A freed page or name entry is
// reused only after all readers that entered the Guard earlier have exited.
//
// The package does not decide which node may serve, does not talk to StoreSvr, and cannot detect
// that a running machine was reverted to a snapshot. All unsafe code is in package region.
package arena
