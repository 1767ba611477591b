// Package ids generates unique IDs in the caller's process: Snowflake IDs, segment IDs (as in
// Leaf), time-slot IDs and session IDs. docs/use/ids.md explains which kind to choose.
//
// # Uniqueness
//
// A seqsvr counter issues each number only once, despite crashes, pauses and wrong clocks.
// Generators use such counters to divide the possible IDs among themselves. For example, a
// Snowflake generator takes its worker number from a counter that is specific to the current
// minute. Uniqueness does not depend on leases or on correct clocks, and processes can share one
// configuration.
//
//	Kind       What a generator reserves            Counters used
//	Snowflake  a worker number for one minute       a few per minute
//	Sessions   all or part of a worker number       up to 24 per minute
//	TimeSlots  some IDs in each second of a minute  a few per minute and node
//	Segments   a range of IDs                       one
//
// New counters for every minute cost storage, but reusing a counter would be unsafe. After an idle
// period, several processes could each add the missed minutes to it, which would advance it too
// far.
//
// IDs of the same kind and name never repeat. All generators with the same name must use the same
// layout.
//
// # Failures
//
// A generator reserves IDs ahead of time. If the cluster is unreachable, the reserve lasts at least
// half a minute, or half a range for Segments. After that, calls fail until the cluster is back. A
// machine loss makes counters skip numbers, so worker numbers and time slots are spread over
// several counters to limit the waste.
package ids
