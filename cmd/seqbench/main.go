package main

import "github.com/seqsvr/seqsvr/cmd/internal/bench"

func main() { bench.Main() }
