// Package recovery decides what seqctl verify, seqctl restore and seqsvr recover load. It also has
// their restore margin and their journal of earlier restores, and it rebuilds a store's directory.
//
// [Decide] is a pure function. It takes the heads of all visible copies and a [Request], and returns a
// [Plan] or a refusal that names the next step. It has three rules:
//
//   - Identity: another cluster's copy is never chosen in silence, and supplies no users or settings
//     unless the operator has named it.
//   - Maximum: no counter ends below any visible copy of its cluster. A later copy need not be a higher
//     one, so a copy is left out only if others continue it.
//   - Coverage: a key range opens only if a loaded copy has owned it, whichever Set wrote that copy.
//     A copy owns nothing of a space that it has dropped; see dropped.go.
//
// [Survey] reads the heads. [Prepare] decides, reads the plan's copies in full, and decides again if one
// is damaged. It also matches their spaces, by name, with those of the target.
// A restore then replays them into a cluster, and a recovery combines them with [Merge].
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
