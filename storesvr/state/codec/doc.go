// Package codec encodes the types of package state: commands and replies on the wire and in the
// Raft log, records and the meta state on disk, and pages of records that migrate between Sets.
//
// High-volume types have hand-written encodings: batches (batch.go) and records (record.go,
// page.go). All other types are encoded field by field through reflection (fields.go). version.go
// has the rules for adding a field or a command. Decoders reject invalid input with a *pack.Error,
// and never panic.
package codec
