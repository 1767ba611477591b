// Package database stubs OpenIM's database package, so that a test can run the manual's example.
package database

// SeqTime is a conversation's last number, and the Unix time in milliseconds at which it was taken.
type SeqTime struct{ Seq, Time int64 }
