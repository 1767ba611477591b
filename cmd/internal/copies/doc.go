// Package copies implements the one rule of recovery: no counter ends below any copy of a Set's data
// that the command can see.
//
// A [List] gathers the copies from files and other [Place]s. [List.Refusal] stops the command while a
// copy that may be newer is unreadable, unless the operator has excluded it. [Merge] then takes each
// key's maximum. No copy's counters are ever ignored because another copy looks newer: after a
// rollback or a recovery from old data, the latest copy is not the highest.
package copies
