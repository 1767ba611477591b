// Package network carries messages between the simulated processes of one run, and can delay, drop,
// duplicate or hold them.
package network
