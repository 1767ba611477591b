// Package ids generates unique IDs in the caller's process: Snowflake IDs, segment IDs (from
// reserved ranges), time-slot IDs and session IDs. docs/use/ids.md explains which kind to choose.
//
// # Uniqueness
//
// A seqsvr counter issues each number only once, despite crashes, pauses and wrong clocks.
// Generators use such counters to divide the possible IDs among themselves. For example, a
// Snowflake generator gets a worker number every minute, from a counter created for that minute.
// Uniqueness does not depend on leases or on correct clocks, and processes can share one
// configuration.
//
//	Kind       What a generator reserves            Counters used
//	Snowflake  a worker number for one minute       a few per minute
//	Sessions   all or part of a worker number       up to 24 per minute
//	TimeSlots  some IDs in each second of a minute  a few per minute and node
//	Segments   a range of IDs                       one
//
// Counters are not reused for later minutes, although that would save storage. Processes would have
// to advance an idle counter to the current minute, and could overshoot by doing so concurrently.
//
// IDs of the same kind and name never repeat. All generators with the same name must use the same
// layout.
//
// # Failures
//
// A generator reserves IDs ahead of time. If the cluster is unreachable, it keeps working for at
// least half a minute, or half a range for Segments. After that, calls fail until the cluster is
// back.
package ids
