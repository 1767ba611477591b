// Package format reads and writes the files in a store's data directory, and detects corruption in
// them. It turns bbolt's panics into errors (bolt.go), verifies bbolt's pages independently
// (pages.go, free.go), adds a checksum to each value (layout.go), and links each entry to the next
// so that missing entries are detected (chain.go). Its errors name the file and the remedy.
package format
