// Package sim runs whole clusters (stores on real Raft, AllocSvrs and the SDK) inside a
// testing/synctest bubble, injects faults, and checks the results.
//
// # Guarantees
//
//   - Only the network, the clocks and the machines are simulated. Every message is encoded and
//     decoded, so no memory is shared over the network.
//   - A request that may have been delivered is never reported as not sent. Only a dead process
//     refuses connections.
//   - A killed process and all its handlers have exited before the next process starts on the same
//     disk or shared memory.
//   - Every number that an AllocSvr sends is checked, even in a lost reply (monitor.go). It must
//     belong to a call that received it or whose outcome was unknown. The clients' history is
//     verified by chaos/check. At the end, the replicas must be equal, satisfy the invariants of
//     storesvr/state, and have no bound below an issued number (examine.go).
//   - A key may lose numbers only if its own owner was lost: an epoch may end without a release
//     only if a fault hit the owner (owners.go).
//   - Diff counts no more numbers outside gaps than can have been issued (diffs.go), and request IDs
//     age no faster than time passes (examine.go).
//   - The run fails if a process logs an error that no fault can cause (journal/logs.go).
//   - Two Sets never own a key at the same time, neither according to their stores' state nor
//     according to what their AllocSvrs could issue (custody.go). At the end, every key belongs to
//     the Set that the directory names, and no migration is in progress.
//
// # Faults
//
// Some faults hit several machines at once: empty or stale disks, stores that would bootstrap a
// separate Set, or all AllocSvrs of a Set (disasters.go). Meanwhile stores are replaced and the
// lease duration changes (operator.go). If a Set correctly stops serving, the run follows
// docs/operate/recovery.md and continues.
//
// Odd seeds also delay Raft replies past an election (latereplies.go), and, on real files, recover a
// Set from one store and bring its old members back (recover.go). The stores' times of day differ in
// every run.
//
// Each machine draws its write time and its distance from the seed, and a crash loses the write in
// progress. In odd seeds, disks also slow down or hang, and leaders lose entries that they have
// replicated but not written (speeds.go).
//
// Odd seeds also pause clients, and shrink a Set to one store and grow it again (members.go).
//
// Every fourth seed kills an AllocSvr at some step of a handover (handovers.go), and every fourth at
// some step of a slow resumption (resumptions.go). Every third has a resident space.
//
// Single ports are blocked in one direction (faults.go), and another cluster of the same name takes
// a lost AllocSvr's address (foreign.go).
//
// Every fourth seed runs two Sets, and migrates ranges back and forth between them during all other
// faults. Some migrations are aborted (sets.go).
//
// Some runs also have an exact space, whose keys must get exactly the numbers 1..n. These runs also
// turn exact mode on and off in the other spaces (exact.go).
//
// Scripted runs drop a space under load. They crash a node at each step, or lose the first Set there and
// recover it from older or current data (drop_test.go).
//
// Separate runs last for over an hour. They mix long idle periods with migrations, elections,
// membership changes and paused clients, and check that every request ID younger than the window
// replays, and that no number is skipped in silence (requestids_test.go).
//
// Every sixth seed keeps its stores in real files (disks.go), where a crash loses unflushed records
// and bits may flip. Other seeds use in-memory disks, which keep every finished write. Where the kernel can
// report which parts of a file are on disk, separate runs cut the power to all stores at once
// (power_linux_test.go).
//
// Each store on real files draws its thresholds for read-ahead, checkpoints and flushes from the seed,
// and one in eight keeps production's (statefile.go). Raft's requests and the AllocSvrs' batches are
// pipelined as in production.
//
// # Reproducing a run
//
// The seed determines the fault schedule and what happens to the nth message of each link (package
// random). It does not determine how goroutines interleave within one instant of simulated time, or
// Raft's election timers. A seed therefore always reproduces the schedule, and usually a failure.
// Repeat the seed with -count, and read the event log that a failed run writes. A failed test prints
// the command.
//
// Random runs start at the seed -from, which defaults to SEQ_SEED, or else to 1. Scripted scenarios,
// and tests that must detect a defect or reproduce a race, keep their own seeds.
//
//	SEQ_SLOW=1 go test ./chaos/sim                             150 failovers and the scripted scenarios
//	go test ./chaos/sim -run ViolateNothing -failovers=10000   10,000 failovers
//	go test ./chaos/sim -run ViolateNothing -seed=N -count=10  one seed again
//	go test ./chaos/sim -run ViolateNothing -sets              every seed with two Sets
//	go test ./chaos/sim -run ViolateNothing -exact             every seed with exact spaces
//
// # Traps
//
// A trap is a scripted scenario that tests one safety rule (traps_test.go, movetraps_test.go,
// settraps_test.go, defects_test.go). It runs once with the rule disabled, where the checkers must
// find a violation, and once with the rule enabled. If a scenario needs a message that no process
// would send, the script forges it, since the stores must withstand any owner and any migration
// driver.
//
// Some rules have no trap, because the failure cannot be provoked from outside the processes or is
// invisible to clients. Unit tests cover them:
//
//   - state.Bugs.SkipVerifyLeader, as far as leases go (storesvr/lease_test.go). A deposed leader's
//     acknowledgments are unsafe only if they continue for more than two lease margins, which takes a
//     stalled process. A simulated pause delays a process's messages but not its timers.
//   - arena.Bugs.CloseWithoutBit (allocsvr/arena). A reply that arrives after its key was closed
//     would reopen the key. The AllocSvr drops such replies before they reach the arena, by
//     checking the section and the key's release. The key's closed bit in the arena is a second
//     line of defense.
//   - arena.Bugs.KeepSectionOpenable (allocsvr/arena). No caller asks the arena to open a section
//     at an epoch in which it was closed: the section manager does not, and the next process reads
//     the closed flag. The arena rejects such a request anyway.
//   - state.Bugs.KeepLeftovers, SettleLeftovers and ForgetVacated (storesvr/state, in
//     TestSimulationDetectsEachDisabledMigrationSafeguard). Either the checksums of the two Sets
//     would differ and the migration would be retried forever, or a gap would be declared that
//     cannot be distinguished from the loss of the owner.
//
// The simulator does not measure speed or inject write failures. The tests on real processes do.
package sim
