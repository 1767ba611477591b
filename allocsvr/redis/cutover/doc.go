// Package cutover moves live counters from a Redis server to this cluster, and back. A
// counter's value in Redis shows which of the two allocates its numbers:
//
//	57         Redis
//	moving:57  this cluster, whose counter may not have reached 57 yet
//	moved:57   this cluster, which has delivered numbers up to 57
//
// Redis also stores a phase number (Turn) for the whole cutover. Redis allocates in even phases,
// and this cluster in odd ones. After a phase change, each key switches over when it is next used.
//
// A key always continues above the highest number that Redis or this cluster is known to have
// issued. If that is not possible, the call is rejected. Marks.Exchange enforces this rule, so
// nodes and seqctl access the counters only through it.
//
// Each change of a value is one Lua script, so it is atomic for clients that use Redis directly. An
// error's code shows whether a number may have been consumed.
// docs/develop/decisions.md#redis-cutover describes the design.
package cutover
