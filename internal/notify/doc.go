// Package notify provides small synchronization primitives: a broadcast signal, a counter that drains
// calls at shutdown, a set-once failure, a cancelable sleep, and a watchdog.
//
// All of them work under testing/synctest.
package notify
