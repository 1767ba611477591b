// Package logwriter decides when the Raft log, term and vote are written, so that a commit and a vote
// each wait for one write to disk.
//
// # The leader writes while it replicates
//
// hashicorp/raft sends entries to the followers only after StoreLogs has returned, so a commit would
// wait for two writes in a row. Section 10.2.1 of the Raft dissertation lets them overlap. On a
// leader, Writer.StoreLogs therefore only queues the entries. They are pending until a background
// goroutine has written them, and GetLog serves them from memory meanwhile.
//
// The library counts the leader's copy as soon as StoreLogs returns. These rules keep that safe:
//
//  1. Transport holds back a follower's acknowledgment until the leader has written the same entries.
//     With two or more voters, every majority includes a follower. The commit index therefore never
//     passes the leader's durable log, and every copy that was counted is on disk.
//  2. A sole voter writes synchronously, since it has no acknowledgment to wait for. So does a leader
//     whose entry makes it the sole voter.
//  3. Writes happen in order, and a vote or a truncation first writes the pending entries. A node with
//     pending entries does not ask for votes.
//  4. Before Raft sees entries or a snapshot from a leader, Transport writes that leader's term, and so
//     all pending entries. No entry of an earlier term is queued after that. A follower thus never
//     acknowledges or applies an entry that is only in its memory.
//
// A leader that crashes may lose pending entries that its followers have. None of them is committed,
// by rule 1. The node cannot write other entries in their place in the same term: its vote in that
// term is on disk, so it can lead again only in a later one.
//
// # A vote is one write
//
// The library stores a vote as three values: the current term, the term of the vote and the candidate.
// Writer keeps the first two in memory, and writes them together with the third.
//
// A new term without a vote is written with the next write, or by rule 4. Until then the node has only
// refused requests and answered heartbeats in that term. Neither is a promise that must survive a
// crash: an answer to a heartbeat says only that the node has not voted in a later term. A heartbeat
// therefore never waits for the disk.
//
// # Speeds
//
// Writer measures its writes, and rewrites the log's summary when it is idle, so that a bad disk
// shows without traffic. Transport measures the followers. An acknowledgment that it holds back for
// long proves that the follower is faster than the leader (followers.go). The same measurements
// decide whether the leader has two commits in flight (overlap.go).
//
// # Assumptions about hashicorp/raft
//
// The library documents none of these. library_test.go tests each, and names the version whose source
// was checked against them.
//
//   - It stores only the three values of a vote, and the vote's term before its candidate.
//   - Only replies to requests with entries, and to snapshots, count towards a commit.
//   - Only its main loop appends, and a configuration takes effect after its StoreLogs.
//   - Entries get their indexes in the order in which the calls of Apply have returned.
//   - Entries stay unchanged after StoreLogs has returned.
//   - Every election but a transfer begins with a pre-vote.
//   - A heartbeat is a request with four zero fields (IsHeartbeat).
//   - VerifyLeader sends heartbeats at once.
//   - Each round of an election reads ElectionTimeout again.
//   - When HeartbeatTimeout falls, a follower checks its last contact at once, and a candidate restarts
//     its timer if ElectionTimeout has changed.
package logwriter
