// Package journal keeps the most recent events of a simulated run, for debugging a violation.
package journal
