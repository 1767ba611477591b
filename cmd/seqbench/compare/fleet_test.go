package main

import (
	"strings"
	"testing"
)

func TestAFleetIsRefusedWhereItWouldBeIgnored(t *testing.T) {
	for flags, want := range map[string]string{
		"--clients 0":  "want 1 to --callers",
		"--clients 65": "which is 64",
		"--clients 2 --systems seqsvr --workloads kill": "have their own clients",
		"--clients 2 --systems etcd --workloads warm":   "with --clients: --systems",
	} {
		var o options
		if err := comparisonCommand(&o).ParseFlags(strings.Fields(flags)); err != nil {
			t.Fatal(err)
		}
		if err := o.check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", flags, err, want)
		}
	}
}
