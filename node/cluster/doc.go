// Package cluster starts complete clusters, either in the current process (Start), for `seqsvr dev`
// and integration tests, or as separate processes (StartProcesses), for tests that kill nodes. Both
// use real files and real TCP on loopback. Simulated clusters are in package chaos.
//
// A failed start leaves no goroutine or process behind. Package child runs the processes.
package cluster
