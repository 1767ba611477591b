// Package ids generates unique IDs in the caller's process: Snowflake IDs, segment IDs (as in
// Leaf), time-slot IDs and session IDs. docs/use/ids.md explains which kind to choose.
//
// # Uniqueness
//
// A seqsvr counter issues each number only once, despite crashes, pauses and wrong clocks. Every
// resource that a generator needs exclusively is therefore claimed as a number from a counter. For
// example, the process that receives number 4 from a minute's counter is permanently the only
// fourth worker of that minute. Uniqueness does not depend on leases or on correct clocks, and
// processes can share one configuration. A generator claims resources ahead of time, and generates
// IDs only from what it has claimed.
//
//	Kind        What a counter's number represents            Counters used
//	Snowflake   a worker number for one minute                a few per minute
//	Sessions    one of 16 worker numbers, or a lane of one    up to 24 per minute
//	TimeSlots   an index in each second of a message minute   a few per minute and node
//	Segments    the ID itself                                 one
//
// Each minute has its own counters, which costs one record per counter. One counter per worker that
// counts minutes would need fewer records, but it would have to jump to the present after an idle
// period, and two processes that did so concurrently would push it too far into the future.
//
// IDs of the same kind and name never repeat. All users of a name must use the same layout, so use
// a new name for a new layout.
//
// # Failures
//
// While the counters are unreachable, a generator continues with what it has claimed, which lasts
// at least half a minute or half a range. After that, calls return the counter's error until the
// counter is reachable again. The loss of an AllocSvr's machine leaves a gap in its counters. Each
// finite resource is therefore spread over several counters, so that a gap wastes only part of it
// (see pool).
package ids
