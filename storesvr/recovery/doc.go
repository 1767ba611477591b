// Package recovery decides what seqctl verify, seqctl restore and seqsvr recover load. It also has
// their restore margin and their journal of earlier restores, and it rebuilds a store's directory.
//
// [Decide] is a pure function. It takes the heads of all visible copies and a [Request], and returns a
// [Plan] or a refusal that names the next step. It has three rules:
//
//   - Identity: another cluster's copy is never chosen in silence, and supplies no users or settings
//     unless the operator has named it. If it has the same cluster name, it supplies counters for the spaces
//     whose names both clusters have. Users and settings come from the copy that is furthest in the
//     cluster's history, which need not have the latest date.
//   - Maximum: no counter ends below any visible copy of its cluster. A later copy need not be a higher
//     one, so a copy is left out only if others continue it.
//   - Coverage: a key range opens only if a loaded copy has owned it, whichever Set wrote that copy.
//     A copy owns nothing of a space that was added after it, or that it has dropped; see dropped.go.
//
// [Survey] reads the heads. [Prepare] decides, reads the plan's copies in full, and decides again if one
// is damaged. It also matches their spaces, by name, with those of the target.
// A restore then replays them into a cluster, and a recovery combines them with [Merge].
//
// # Targets
//
// A verification has no target, so it makes a plan for each cluster name in a folder, and fails if any of them
// fails. A folder with a backup of the first Set must cover all Sets. Any other folder can restore only its own
// Sets, into their running cluster, so the verification checks those and warns that the others are missing.
//
// While another Set is closed, a restore leaves an open Set as it is, unless a backup shows that the open Set may
// have lost numbers. To change an open Set, it needs --close or --merge.
//
// The clocks may be wrong by 10 s. A backup that is dated within 10 s after a restore into an open cluster is
// therefore treated as if it predated that restore, and a later restore of it can add that margin again.
//
// # Margins
//
// The default margin depends on the age of the data and on its peak rate; see [MarginEstimate]. The age of a surviving
// store is the time since the last entry in its Raft log. The peak rate is that of the busiest key over 10 s, and halves
// every three days. In an ordinary space, a key counts with the steps that it reserves. Many quiet keys do not add up.
//
// A cluster remembers the margins of all restores and reopens that opened a closed Set, and seqctl restore adds their
// sum to its own. With a margin of 10 million and a new backup each time, the first restore advances a key by 10 million,
// the second by another 20 million, and the third by another 30 million. A restore keeps a key's earlier gaps, but
// gives them the cause "advance".
//
// # Users and spaces
//
// A restore into a cluster that has bootstrapped closed adds the backup's users to those that the operator has added.
// If initial_admin is the only user, the backup's users replace it. Stale stores get the backup's users if that list
// is newer, and an open cluster keeps its own with --merge. A restore or recovery that would turn logins off needs
// --allow-logins-off.
//
// A restore adds missing spaces in their original order. If the target has its spaces in another order, the restore
// refuses until redis_databases keeps the Redis database numbers.
//
// A space that is dropped in a backup stays dropped, unless it shows signs of life:
//
//   - If a later backup has the space, or a running Set has seen it come back, the plan keeps the space if it takes
//     its settings from there. Otherwise it refuses, and names the backups to exclude.
//   - If a restore or recovery has brought the space back in the target, the plan keeps it.
//   - If the space has keys in an open Set of the target, the plan refuses. With another cluster's backup and
//     without --close, it keeps the space instead, which gets none of the dropped counters.
//
// # Files of counters
//
// The rows of a file are sorted in a temporary file of about 30 bytes per row. A recovery puts it in the data
// directory, and a restore in TMPDIR. A file that is empty, is a pipe, lacks its final line break or has an invalid
// row is refused.
//
// A [Table] replaces the margin of one space. Its file must not be older than the data, or than a restore of the
// same Set in the journal, so one file can serve each lost Set once. An interrupted recovery can be repeated with
// the same file. So can a finished one from the node's own data, while the node is its Set's only member and the
// file's keys are unused. No row may exceed what its key would get with the margin, because a later recovery from
// the same backup relies on that margin.
//
// In an ordinary space, a backup does not show how much of a reserved range a key has used. A key with
// a reserved range therefore counts as absent if the file lacks it. Once the space has continued from a file, such
// a key also counts as behind if the data is later than the file at all. If only backups are left, every key in
// them then counts as behind.
//
// The Set remembers that the space is exempt from all margins so far. The margin of an earlier recovery without a
// file disappears only for the keys to which the stores have not added it yet. They add it when a key is first
// used, and in an ordinary space they can add it to an idle key too. Such a key continues above that margin,
// although the plan says "without a margin". Keys cannot migrate from a Set with a margin to an exempt one, because
// the unused ones would start lower; seqctl set balance names such migrations, makes the others, and fails.
//
// # Example
//
// A folder has these backups of Set s1. The cluster was lost at 10:30 and recovered, by mistake from a,
// with a margin of 1,000. The table shows each key's last issued number, and its bound in brackets.
//
//	copy  made   cluster  history        key 1          key 2  Untouched
//	a     09:00  prod     log index 40   50 (60)        -      0
//	b     10:00  prod     log index 90   9,000 (9,100)  -      0
//	c     11:00  prod     recovered      1,070          1,005  1,000
//	d     11:30  test     log index 12   7              -      0
//
// For a target named prod, the plan ignores d. It does not download a, because b is from later in the same
// log. It loads c, which has the most current settings, and b, which c does not continue.
//
// The restore journal shows that b lacks the recovery, so its Missed is 1,000. In the merge, b Leads for
// key 1, which ends at 9,100 + 1,000. Key 2 ends at 1,005. Every other key starts at the highest
// Untouched, 1,000. Had c reserved key 1 up to 9,500, its Excess over b would be 400. The command then
// adds its margin, for the time since 10:00, because that is when the oldest leading copy was made.
package recovery
