// Package moves migrates key ranges between Sets, one chunk ("part" in identifiers) at a time. It
// also serves the requests that Sets make of each other.
//
// Each chunk is copied, frozen (writes stop), compared, and then committed in the directory, which
// records the Set that owns each range. Before the commit, the source Set seals the chunk: it
// promises to keep the chunk frozen until the directory commits or aborts it.
//
// Guarantees:
//   - The directory's leader coordinates migrations (driver.go). Its state is in the directory or
//     can be fetched again. Every step is idempotent, so a new leader repeats the current step.
//   - A chunk is committed only if it is sealed and both Sets report the same checksum for it.
//   - A stalled chunk that is not sealed is unfrozen after freeze_timeout. For a sealed chunk, both
//     Sets poll the directory for its commit or abort decision (resolve.go).
//   - An operator can abort a migration whose target Set does not respond, unless the current chunk
//     is committed (start.go). A target that comes back cannot serve that chunk, because no Set map
//     ever assigns it the range. It learns of the abort from the directory, and discards the chunk.
//     Chunks committed earlier stay with the target, even if they are lost with it.
//   - A migration ends after either Set has lost its data and was recovered (restored.go).
//
// The Sets also tell each other where they are, and stop the stores that have missed a recovery (announce.go).
//
// Start reading at moves.go, then driver.go. Other Sets call into service.go. Package
// storesvr/state defines the effect of each command, and package sets implements the directory.
package moves
