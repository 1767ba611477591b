package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

// This file gives each node of a test cluster its own network namespace and, optionally,
// a small file system. It must run in a process started with sandboxAttr: the host's network and
// mounts then stay untouched, and the kernel removes everything when the process exits.

const (
	bridge     = "seqchaos"
	bridgeAddr = "10.0.0.1"
	// unusedMAC belongs to no interface, so frames sent to it are dropped silently.
	unusedMAC = "02:00:00:00:00:00"
)

// probeSandbox returns an error if the current OS user cannot create a sandbox.
func probeSandbox() error {
	for _, program := range []string{"ip", "unshare", "nsenter", "mount"} {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	attr, err := sandboxAttr()
	if err != nil {
		return err
	}
	cmd := exec.Command("sh", "-ec", "ip link add name br0 type bridge; ip link add type veth; mount -t tmpfs tmpfs /dev/shm")
	cmd.SysProcAttr = attr
	if out, err := cmd.CombinedOutput(); err != nil {
		cause := cmp.Or(string(bytes.TrimSpace(out)), err.Error())
		return fmt.Errorf("needs root or unprivileged user namespaces (%s)", cause)
	}
	return nil
}

// namespaces connects nodes through a bridge. Clients in the calling process can reach every node.
type namespaces struct {
	hosts map[string]host
	last  netip.Addr
}

type host struct{ addr, port, namespace string }

// newNamespaces creates the bridge.
func newNamespaces() (*namespaces, error) {
	return &namespaces{hosts: map[string]host{}, last: netip.MustParseAddr(bridgeAddr)}, runTool(
		ip("link", "set", "lo", "up"),
		// Fix the bridge's MAC address. By default, it can change when a node is detached.
		ip("link", "add", "name", bridge, "address", "02:00:00:00:00:01", "up", "type", "bridge"),
		ip("address", "add", bridgeAddr+"/16", "dev", bridge),
	)
}

// Add creates a node's network namespace, binds it to a file in dir, and returns the node's IP
// address.
func (n *namespaces) Add(node, dir string) (string, error) {
	n.last = n.last.Next()
	h := host{addr: n.last.String(), port: fmt.Sprintf("port%d", len(n.hosts)), namespace: filepath.Join(dir, "netns")}
	n.hosts[node] = h
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(h.namespace, nil, 0o600)); err != nil {
		return "", err
	}
	return h.addr, runTool(
		[]string{"unshare", "--net=" + h.namespace, "ip", "link", "set", "lo", "up"},
		ip("link", "add", "name", h.port, "master", bridge, "up", "type", "veth", "peer", "name", "eth0", "netns", h.namespace),
		n.Wrap(node, ip("address", "add", h.addr+"/16", "dev", "eth0")),
		n.Wrap(node, ip("link", "set", "eth0", "up")),
	)
}

// Wrap returns a command that runs argv in a node's namespace.
func (n *namespaces) Wrap(node string, argv []string) []string {
	return append([]string{"nsenter", "--net=" + n.hosts[node].namespace}, argv...)
}

// Partition drops all packets between a node and the other nodes. Clients still reach it.
func (n *namespaces) Partition(node string) (heal func() error, err error) {
	var block, unblock [][]string
	drop := func(from, to string) {
		block = append(block, n.Wrap(from, ip("neigh", "replace", n.hosts[to].addr, "lladdr", unusedMAC, "dev", "eth0")))
		unblock = append(unblock, n.Wrap(from, ip("neigh", "del", n.hosts[to].addr, "dev", "eth0")))
	}
	for other := range n.hosts {
		if other != node {
			drop(node, other)
			drop(other, node)
		}
	}
	return func() error { return runTool(unblock...) }, runTool(block...)
}

// Unplug drops all packets from and to the nodes.
func (n *namespaces) Unplug(nodes ...string) (heal func() error, err error) {
	var detach, attach [][]string
	for _, node := range nodes {
		detach = append(detach, ip("link", "set", n.hosts[node].port, "nomaster"))
		attach = append(attach, ip("link", "set", n.hosts[node].port, "master", bridge))
	}
	return func() error { return runTool(attach...) }, runTool(detach...)
}

func ip(args ...string) []string { return append([]string{"ip"}, args...) }

func runTool(commands ...[]string) error {
	for _, argv := range commands {
		if err := child.Run(exec.Command(argv[0], argv[1:]...)); err != nil {
			return err
		}
	}
	return nil
}
