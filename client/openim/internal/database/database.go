// Package database stubs OpenIM's database package, so that a test can run the manual's example.
package database

// SeqTime holds a conversation's last number and its allocation time, in Unix milliseconds.
type SeqTime struct{ Seq, Time int64 }
