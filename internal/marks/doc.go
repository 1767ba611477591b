// Package marks speaks to the old Redis server of a cut-over, which knows of each of its
// counters where it counts. That is in the counter's own value:
//
//	57         it counts there
//	moving:57  it counts in this cluster, once it is raised to 57 here
//	moved:57   it counts in this cluster, which has given numbers up to 57
//
// One more value there is the turn: with an even one counters count there, with an odd one
// here. Whoever meets a value of the other turn changes it (scripts.go).
//
// Guarantees: every change of a value is one script, so that it happens between the commands
// of others or not at all. A server without the marks of this very cut-over, as one that was
// restored or is another one, is never asked for a number: ErrLost. An error says by its code
// whether a number may have been counted that nobody got.
//
// docs/develop/decisions.md#redis-cutover has why nothing is given twice, or left out, on the way and back.
package marks
