package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// The part "protocols" is the output of the benchmarks in node/cluster/costs, as go test prints it.
const (
	protocolsPart = "protocols"
	protocolsFile = "protocols.txt"
)

func (o *publishOptions) measureProtocols(ctx context.Context, here origin, progress io.Writer) error {
	path, heading := filepath.Join(o.out, protocolsFile), fmt.Sprintln("origin:", here)
	if saved, err := os.ReadFile(path); !o.repeat && err == nil && strings.HasPrefix(string(saved), heading) {
		fmt.Fprintf(progress, "keeping %s\n", path)
		return nil
	}
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	length := "500ms"
	if o.trial {
		length = "10x"
	}
	cmd, err := o.commandWithBinaries(ctx, "go", "test", "-C", o.root, "./node/cluster/costs", "-run", "^$", "-bench", ".", "-benchtime", length)
	if err != nil {
		return err
	}
	output := bytes.NewBufferString(heading)
	cmd.Stdout, cmd.Stderr = io.MultiWriter(output, progress), progress
	if err := cmd.Run(); err != nil {
		return err
	}
	return writeFile(path, output.String())
}

// callCosts maps the name of each benchmark to the server's CPU time for a call, in µs.
type callCosts map[string]float64

var callCostLine = regexp.MustCompile(`(?m)^Benchmark(\S+?)(?:-\d+)?\s.*\s([\d.]+) server-µs/op`)

func readCallCosts(path string) (callCosts, error) {
	text, err := os.ReadFile(path)
	costs := callCosts{}
	for _, line := range callCostLine.FindAllStringSubmatch(string(text), -1) {
		costs[line[1]], _ = strconv.ParseFloat(line[2], 64) // The pattern admits only numbers.
	}
	if err == nil && len(costs) == 0 {
		err = fmt.Errorf("%s has no result", path)
	}
	return costs, err
}

// cells has the cost of an operation on one processor for each protocol, or a dash if the protocol lacks it.
func (c callCosts) cells(space string, keys int, operation string) (cells []string) {
	for _, via := range []string{"sdk", "redis", "grpc", "http"} {
		cell := "–"
		if cost, ok := c[fmt.Sprintf("CallCost/processors=1/space=%s/keys=%d/via=%s/op=%s", space, keys, via, operation)]; ok {
			cell = figure(cost)
		}
		cells = append(cells, cell)
	}
	return cells
}

// SingleTable compares each operation on one key with INCR or GET on Redis.
func (c callCosts) SingleTable() string {
	var b strings.Builder
	b.WriteString("| Operation | Go SDK | Redis port | gRPC | HTTP | Redis |\n|---|--:|--:|--:|--:|--:|\n")
	for _, row := range []struct{ title, space, operation, redis string }{
		{"Allocate, inboxes", "uid", "alloc", "no/op=alloc"},
		{"`Current`, inboxes", "uid", "read", "no/op=read"},
		{"Repeated `Diff`, inboxes", "uid", "diff", "no/op=read"},
		{"Allocate, exact", "exact", "alloc", "yes/op=alloc"},
		{"`Current`, exact", "exact", "read", "yes/op=read"},
		{"`Diff`, exact", "exact", "diff", "yes/op=read"},
	} {
		tableRow(&b, row.title, append(c.cells(row.space, 1, row.operation), measured(c["RedisCost/appendonly="+row.redis]))...)
	}
	return strings.TrimSpace(b.String())
}

// BatchTable has each operation on 1,000 keys.
func (c callCosts) BatchTable() string {
	var b strings.Builder
	b.WriteString("| Operation | Go SDK | Redis port | gRPC | HTTP |\n|---|--:|--:|--:|--:|\n")
	for _, row := range []struct{ title, space, operation string }{
		{"Allocate, inboxes", "uid", "alloc"}, {"`Current`, inboxes", "uid", "read"}, {"Repeated `Diff`, inboxes", "uid", "diff"},
		{"`Gaps`, inboxes", "uid", "gaps"},
		{"Allocate, exact", "exact", "alloc"}, {"`Current`, exact", "exact", "read"}, {"`Diff`, exact", "exact", "diff"}, {"1,000 Snowflake IDs", "exact", "ids"},
	} {
		tableRow(&b, row.title, c.cells(row.space, 1000, row.operation)...)
	}
	return strings.TrimSpace(b.String())
}
