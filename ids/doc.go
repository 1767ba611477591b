// Package ids makes the ids that are no stream's numbers: Snowflake ids, ranges
// (as Leaf's segments), time-slot ids and session ids. They are made in the
// caller's process; docs/use/ids.md says which to take for what.
//
// # Why no id is made twice
//
// A counter of this service gives each of its numbers once, whatever crashes,
// pauses or has a wrong clock. So whatever a process must have for itself here is
// the number of a counter: who is given number 4 by the counter of a minute is the
// minute's fourth worker, for good, and nobody else ever is. There are no leases
// that could end and no clocks that must be right, and two processes with one
// configuration are just two callers of the same counters. A process claims what
// it needs some time ahead, and makes ids only from what it was given.
//
//	kind       what a number stands for                             counters
//	Snowflake  a worker number, for one minute of the ids' time     some a minute
//	Sessions   the same, of 16, or a lane of one                    up to 24 a minute
//	TimeSlots  an n, for each second of one minute of message time  some a minute and node
//	Segments   the id itself                                        one
//
// Each minute has counters of its own, at the price of a record each. One counter a worker that
// counts the minutes would leave fewer, but after a rest it would have to leap to the present,
// and two processes that have it leap at once would put it out of reach.
//
// Ids of one kind and one name never repeat. All who use a name must have the same
// layout; for another layout take another name.
//
// # What can go wrong
//
// While the counters cannot be reached, ids are made from what was claimed: for
// half a minute at least, or half a range. Then calls fail with the counter's
// error, and succeed again once it answers. The loss of an AllocSvr's machine makes its
// counters leap. What they leap over is lost, which is why each finite thing has
// several counters, one after the other (see pool).
package ids
