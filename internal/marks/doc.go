// Package marks runs a cutover from a Redis server. A counter's value in Redis says which side allocates:
//
//	57         Redis
//	moving:57  this cluster, whose counter may not have reached 57 yet
//	moved:57   this cluster, which has delivered numbers up to 57
//
// One more value is the turn: Redis allocates in even turns, this cluster in odd ones.
// Each key follows the turn at its next use.
//
// The invariant: whichever side serves a key next continues above everything that either
// side is known to have issued, or the call is refused. Marks.Exchange enforces it, and
// nodes and seqctl reach counters only through it.
//
// Every change of a value is one script, so it is atomic for direct clients. An error's
// code says whether a number may have been consumed.
// docs/develop/decisions.md#redis-cutover has the design.
package marks
