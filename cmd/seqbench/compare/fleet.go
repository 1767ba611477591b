package main

import (
	"slices"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

// A fleet is many application servers, each with its own TLS connections and few calls in flight.

var fleetSystems = []string{"seqsvr", "seqsvr-exact", "redis-wait", "redis-async"}

// redisTLSPort is the first of the sandbox's ports at which Redis speaks TLS.
const redisTLSPort = 2 * replicas

func (o *options) runsFleet() bool { return o.clients > 1 }

func (o *options) checkFleet() error {
	switch {
	case o.clients < 1 || o.clients > o.callers:
		return cli.Usagef("--clients %d: want 1 to --callers, which is %d", o.clients, o.callers)
	case !o.runsFleet():
		return nil
	case o.runs(steadyWorkload) || slices.ContainsFunc(ownTests, o.runs):
		return cli.Usagef("--clients: kill, loss, steady, push and surge have their own clients: choose other --workloads")
	}
	if err := checkNames("systems", o.systems, fleetSystems); err != nil {
		return cli.Usagef("with --clients: %v", err)
	}
	return nil
}

// makeCertificates gives each node a certificate, and returns the files for clients.
func (b *sandbox) makeCertificates() (cli.TLS, error) {
	_, err := b.output("seqsvr", "init", "--nodes", seqsvrPeers(b), "--out", b.file("tls"))
	return cli.TLS{
		CA: b.file("tls/admin/ca.crt"), Cert: b.file("tls/admin/admin.crt"), Key: b.file("tls/admin/admin.key"),
	}, err
}

func redisTLSSettings(box *sandbox, i int) []string {
	name := nodeName(i)
	return []string{
		"--tls-port", box.port(redisTLSPort + i), "--tls-replication", "yes",
		"--tls-ca-cert-file", box.file("tls/admin/ca.crt"),
		"--tls-cert-file", box.file("tls", name, name+".crt"), "--tls-key-file", box.file("tls", name, name+".key"),
	}
}

// FleetTable is the table of the run with many clients.
func (r *results) FleetTable() string {
	columns := []string{"Highest rate", "Server CPU per number (µs)", "Rate with IDs", "CPU with IDs"}
	return r.table(columns, func(s *systemResults) (row []string) {
		for _, workload := range []string{"users", "users-ids"} {
			row = append(row, measured(s.Medians[workload].PerSecond), measured(s.Medians[workload].CPU))
		}
		return row
	})
}
