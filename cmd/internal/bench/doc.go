// Package bench implements seqbench. Its Run function lets cmd/seqbench/compare benchmark other
// systems with the same workloads and checks.
package bench
