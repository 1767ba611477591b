package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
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
	servers, err := cli.ReadAdminEnv(p.envPath())
	if err != nil {
		return fmt.Errorf("%w: with --set, --out must be the directory of the first seqsvr init", err)
	}
	if len(servers.FirstSet) == 0 {
		return fmt.Errorf("seq_first_set in %s is empty: list the client addresses of the first Set", p.envPath())
	}
	for _, text := range servers.FirstSet {
		addr, err := nodeaddr.Parse(text)
		if err != nil {
			return fmt.Errorf("the first Set's addresses in %s: %w", p.envPath(), err)
		}
		for _, n := range p.stores() {
			if n.Addr == addr {
				return cli.Usagef("--%s: %s is a node of the first Set, according to %s: choose another host or port", n.flag, addr, p.envPath())
			}
		}
		p.directory = append(p.directory, addr)
	}
	return nil
}

// checkJoin catches an address that was copied from seqctl status or from the setting stores, and a host that is not
// in the Set of the new nodes. With --set s1, the operator vouches for a host that admin/env lacks.
func (p *initPlan) checkJoin() error {
	servers, _ := cli.ReadAdminEnv(p.envPath()) // Nodes can be added without that file.
	var first []string
	for _, text := range servers.FirstSet {
		addr, err := nodeaddr.Parse(text)
		if err != nil {
			continue
		}
		if slices.Contains(p.join, addr.Store()) {
			return cli.Usagef("--join: %s is the store's own port, which derives from the client port: write %s", addr.Store(), addr)
		}
		first = append(first, addr.Store())
	}
	for _, text := range p.join {
		addr, err := nodeaddr.Parse(text)
		switch inFirst := slices.Contains(first, addr.Store()); {
		case err != nil:
			return cli.Usagef("--join: %w", err)
		case len(first) == 0 || p.set == firstSet:
		case inFirst && p.set != "":
			return cli.Usagef("--join: %s is in the first Set, according to %s: name the stores of %s, or leave out --set", text, p.envPath(), p.set)
		case !inFirst && p.set == "":
			return cli.Usagef("--join: %s is not in the first Set, according to %s: pass the name of its Set as --set", text, p.envPath())
		}
	}
	return nil
}

// addServers adds the new nodes to the admin/env file. Those of a further Set come last, so that
// seqctl prefers the first Set while the new one is not registered yet.
func (p *initPlan) addServers() error {
	servers, err := cli.ReadAdminEnv(p.envPath())
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, cli.ErrNoServers) {
		return nil
	}
	if err != nil {
		return err
	}
	if p.set == "" {
		servers.FirstSet = append(missingFrom(servers.FirstSet, clientAddrs(p.stores())), servers.FirstSet...)
		servers.All = append(missingFrom(servers.All, p.seeds()), servers.All...)
	} else {
		servers.All = append(servers.All, missingFrom(servers.All, p.seeds())...)
	}
	return cli.WriteAdminEnv(p.envPath(), servers)
}

// missingFrom returns the addresses that a list lacks.
func missingFrom(list, addrs []string) []string {
	return slices.DeleteFunc(addrs, func(addr string) bool { return slices.Contains(list, addr) })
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
