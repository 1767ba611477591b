// Package chaos holds whole-system tests that inject faults into real processes while real clients
// generate load. Its subpackages provide the tools:
//
//	history  records and saves what clients observed
//	check    verifies a history against the guarantees
//	load     runs many clients against one service
//	faults   injects faults into a cluster of processes
//	sim      runs a whole cluster in simulated time
//
// With SEQ_LONG=1 the tests run for longer.
package chaos
