// Package moves migrates ranges between Sets, one chunk ("part" in identifiers) at a time. Each
// chunk is copied in advance, frozen, compared, and committed in the directory. The package also
// serves the requests that Sets make of each other, and resolves stalled chunks.
//
// Guarantees:
//   - The directory's leader coordinates migrations (driver.go). All of the coordinator's state is
//     in the directory or can be fetched again, and every step is idempotent, so a new leader
//     simply repeats the current step.
//   - A chunk is committed only after the source has sealed it and both Sets have reported the same
//     checksum for the frozen range.
//   - A stalled chunk is resolved automatically. Before the seal, the source unfreezes it after
//     freeze_timeout. After the seal, both Sets poll the directory for its commit or abort decision
//     (resolve.go).
//   - A migration to a permanently lost Set can end without that Set's acknowledgement (start.go),
//     provided that an operator requests it, the Set does not respond, and the current chunk is not
//     committed. If the Set returns with its disks, it does not serve the chunk. A Set serves only
//     chunks that it has activated, and activates a chunk only if its newest Set map assigns it the
//     range. No map does, because the directory aborted the chunk irrevocably before the source
//     unfroze it. The returning Set polls for the decision like any stalled target, and discards
//     the chunk. Chunks that were committed earlier remain the target's, even if they are lost with
//     it.
//
// Start reading at moves.go, then driver.go. Other Sets call into service.go.
//
// Package storesvr/state defines the effect of each command, and package sets records which Set
// owns a range.
package moves
