// Package storetest provides an in-memory, single-member store group for testing the serving tier.
// It runs the real state machine (storesvr/state) behind a fixed leader, expires leases on a clock,
// and simulates a network that can delay, drop and duplicate messages or be partitioned. It works
// inside a synctest bubble.
//
// Sections are placed only on the test's request, or evenly if Config.Auto is set.
package storetest
