// Package codec writes what package state knows: commands and replies on the wire and in the
// Raft log, records and the rest of the state on disk, pages of records between Sets.
//
// What there are many of has an encoding of its own: batches (batch.go), records (record.go,
// page.go). Everything else is written field by field as its type has them (fields.go).
// version.go has the rules for adding a field or a command.
// Decoders refuse what they do not know with a *pack.Error, and never panic.
package codec
