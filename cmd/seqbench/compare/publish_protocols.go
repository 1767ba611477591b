package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// This file reads the part "protocols", which is the output of the benchmarks in node/cluster/costs.

var callCostLine = regexp.MustCompile(`^Benchmark(\S+?)(?:-\d+)?\s.*\s([\d.]+) server-µs/op`)

// cost returns the server's CPU time for a call in µs, or a dash if there is no such benchmark.
func (r *results) cost(benchmark string) string {
	for _, line := range r.Output {
		if found := callCostLine.FindStringSubmatch(line); found != nil && found[1] == benchmark {
			cost, _ := strconv.ParseFloat(found[2], 64) // The pattern admits only numbers.
			return figure(cost)
		}
	}
	return "–"
}

// operations are the rows of the tables. Only those that Redis can match are also measured with a single key.
var operations = []struct{ title, space, name, redis string }{
	{"Allocate, inboxes", "uid", "alloc", "no/op=alloc"},
	{"`Current`, inboxes", "uid", "read", "no/op=read"},
	{"Repeated `Diff`, inboxes", "uid", "diff", "no/op=read"},
	{"`Gaps`, inboxes", "uid", "gaps", ""},
	{"Allocate, exact", "exact", "alloc", "yes/op=alloc"},
	{"`Current`, exact", "exact", "read", "yes/op=read"},
	{"`Diff`, exact", "exact", "diff", "yes/op=read"},
	{"1,000 Snowflake IDs", "exact", "ids", ""},
}

// CostTable has the cost of each operation on one processor, for calls with that many keys. A single key
// is compared with INCR or GET on Redis.
func (r *results) CostTable(keys int) string {
	columns := []string{"Go SDK", "Redis port", "gRPC", "HTTP"}
	if keys == 1 {
		columns = append(columns, "Redis")
	}
	var b strings.Builder
	tableHead(&b, "Operation", columns...)
	for _, op := range operations {
		var cells []string
		for _, via := range []string{"sdk", "redis", "grpc", "http"} {
			cells = append(cells, r.cost(fmt.Sprintf("CallCost/processors=1/space=%s/keys=%d/via=%s/op=%s", op.space, keys, via, op.name)))
		}
		if keys > 1 {
			tableRow(&b, op.title, cells...)
		} else if op.redis != "" {
			tableRow(&b, op.title, append(cells, r.cost("RedisCost/appendonly="+op.redis))...)
		}
	}
	return strings.TrimSpace(b.String())
}
