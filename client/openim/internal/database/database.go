// Package database stands in for OpenIM's package of that name, so that a test can run the manual's recipe.
package database

// SeqTime is a conversation's last number, and the Unix time in milliseconds at which it was taken.
type SeqTime struct{ Seq, Time int64 }
