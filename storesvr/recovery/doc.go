// Package recovery plans the recovery of a Set from its copies, and rebuilds a store's directory. seqctl verify is a dry
// run of the same code.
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
// is damaged. [Plan.Merge] combines them, and chooses the margin. [Rebuild] makes a data directory of the result, and
// [Survey.Save] a backup.
//
// A recovery asks the other Sets who owns the keys; see ownership.go. It refuses if a Set's history has forked; see forks.go.
// If the Set has no copy at all, an [EmptyCopy] stands in for it. [Survey.DryRun] asks nobody, because it assumes that all
// Sets are lost.
//
// # Margins
//
// The default margin depends on the age of the data and on its peak rate; see [MarginEstimate]. The age of a surviving
// store is the time since the last entry in its Raft log. The peak rate is that of the busiest key over 10 s, and halves
// every three days. In an ordinary space, a key counts with the steps that it reserves. Many quiet keys do not add up.
//
// A Set remembers the margins of all its recoveries and reopens, and neither adds one again that the data includes.
// Another Set's margin is added only if a migration may have brought it; see carry.go.
//
// # Users and spaces
//
// A recovery has the users of its base, unless a surviving Set has newer ones. It needs --allow-logins-off if that would
// turn logins off.
//
// A space that is dropped in the base stays dropped. If a later backup has the space, or a running Set has seen it come
// back, the plan refuses, and names the backups to exclude.
//
// # Files of counters
//
// The rows of a file are sorted in a temporary file of about 30 bytes per row, in the data
// directory. A file that is empty, is a pipe, lacks its final line break or has an invalid
// row is refused.
//
// A [Table] replaces the margin of one space. Its file must not be older than the data, or than a recovery of the same
// keys, so one file can serve each lost Set once. An interrupted recovery can be repeated with the same file. So can a
// finished one from the node's own data, while the node is its Set's only member and the file's keys are unused. No row
// may exceed what its key would get with the margin.
//
// In an ordinary space, a backup does not show how much of a reserved range a key has used. A key with
// a reserved range therefore continues above it, and counts as absent if the file lacks it. Once the space has continued from a file, such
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
// For a node of prod, the plan ignores d. It does not download a, because b is from later in the same
// log. It loads c, which has the most current settings, and b, which c does not continue.
//
// In the merge, b Leads for key 1, which ends at 9,100. Key 2 ends at 1,005. Every other key starts at the highest
// Untouched, 1,000. Had c reserved key 1 up to 9,500, its Excess over b would be 400. The command then
// adds its margin, for the time since 10:00, because that is when the oldest leading copy was made.
package recovery
