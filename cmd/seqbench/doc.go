// Command seqbench measures how fast a cluster, or any server that speaks the Redis protocol,
// issues numbers, and verifies each number it receives.
//
// All targets are driven with the same callers, keys and clocks, so their results are comparable.
// See docs/reference/performance.md.
//
// Verification covers every key and needs 32 bytes per key. Each number must be greater than all
// numbers received before its call began, and at the end a key's numbers must cover the range from
// its initial value to its highest exactly once. Keys with a declared gap or a call with an unknown
// outcome may have missing numbers; the report counts them. No other client may use the keys during
// the run.
//
// With --rate, latency is measured from the time a call was scheduled, not from when it was sent,
// so a stall counts against every call that it delays.
package main
