// Package rediscutover implements the cutover from a Redis server, using migration markers. A counter's
// value in Redis shows which side allocates:
//
//	57         Redis
//	moving:57  this cluster, whose counter may not have reached 57 yet
//	moved:57   this cluster, which has delivered numbers up to 57
//
// Redis also stores the turn, a phase number for the whole cutover. Redis allocates in even turns,
// and this cluster in odd ones. Each key switches to the current turn's side at its next use.
//
// The invariant is that the side that serves a key next continues above every number that either
// side is known to have issued, or else rejects the call. Marks.Exchange enforces it, and nodes and
// seqctl access the counters only through Exchange.
//
// Each change of a value is one Lua script, so it is atomic for clients that use Redis directly. An
// error's code shows whether a number may have been consumed.
// docs/develop/decisions.md#redis-cutover describes the design.
package rediscutover
