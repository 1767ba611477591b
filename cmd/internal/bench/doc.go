// Package bench implements seqbench. Run applies the same load generator, workloads,
// verification and histogram to the drivers in cmd/seqbench/compare.
package bench
