package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/seqsvr/seqsvr/cmd/internal/adminenv"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/nodeaddr"
	"github.com/seqsvr/seqsvr/node/config"
)

// firstSet is the default Set name, which a cluster's first Set uses.
const firstSet = config.DefaultSet

func (p *initPlan) envPath() string { return filepath.Join(p.out, adminDir, "env") }

// findDirectory reads the first Set's addresses from the admin/env file. They are needed only when
// another Set is added.
func (p *initPlan) findDirectory() error {
	if p.set == firstSet && len(p.join) > 0 {
		p.set = ""
	}
	if p.set == "" {
		return nil
	}
	if err := nodeaddr.CheckName(p.set); err != nil {
		return cli.Usagef("--set: %w", err)
	}
	if p.set == firstSet {
		return cli.Usagef("--set %s is the first Set: choose another name, or add nodes to it with --join", firstSet)
	}
	servers, err := adminenv.Servers(p.envPath())
	if err != nil {
		return fmt.Errorf("%w: with --set, --out must be the directory of the first seqsvr init", err)
	}
	for _, text := range servers {
		addr, err := nodeaddr.Parse(text)
		if err != nil {
			return fmt.Errorf("SEQ_SERVER in %s: %w", p.envPath(), err)
		}
		if slices.ContainsFunc(p.nodes, func(n plannedNode) bool { return n.Addr == addr }) {
			return cli.Usagef("--nodes: %s is a node of the first Set, according to %s: choose another host or port", addr, p.envPath())
		}
		p.directory = append(p.directory, addr)
	}
	return nil
}

// addServers prepends the new nodes' addresses to SEQ_SERVER in the admin/env file.
func (p *initPlan) addServers() error {
	servers, err := adminenv.Servers(p.envPath())
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, adminenv.ErrNoServers) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, n := range slices.Backward(p.nodes) {
		if !slices.Contains(servers, n.Addr.String()) {
			servers = slices.Insert(servers, 0, n.Addr.String())
		}
	}
	return adminenv.SetServers(p.envPath(), servers)
}

// checkCurrent refuses to sign with a CA that admin/ca.crt no longer trusts, as happens after a
// manual CA rotation.
func (p *initPlan) checkCurrent(ca *certs.Authority) error {
	path := filepath.Join(p.out, adminDir, "ca.crt")
	if trusted, err := certs.ReadAll(path); err == nil && !slices.ContainsFunc(trusted, ca.Certificate().Equal) {
		return fmt.Errorf("%s does not trust the certificate authority in %s: put the current ca.crt and ca.key there", path, filepath.Join(p.out, caDir))
	}
	return nil
}
