// Package nodeaddr describes the addresses of a node started with "seqsvr run". Its internal ports
// are derived from its host and client port.
package nodeaddr

import (
	"fmt"
	"math"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Default ports for clients.
const ClientPort, HTTPPort, RedisPort = 7100, 7180, 7379

// Offsets of the internal ports from the client port.
const StoreOffset, RaftOffset, AdminOffset = 10, 20, 30

// Addr is a node's host and client port.
type Addr struct {
	Host string
	Port int
}

func (a Addr) at(offset int) string { return net.JoinHostPort(a.Host, strconv.Itoa(a.Port+offset)) }

// String returns the client address.
func (a Addr) String() string { return a.at(0) }

// Store returns the address of the store's RPC port.
func (a Addr) Store() string { return a.at(StoreOffset) }

// Raft returns the address of the store's Raft port.
func (a Addr) Raft() string { return a.at(RaftOffset) }

// Parse reads HOST or HOST:PORT.
func Parse(text string) (Addr, error) {
	text = strings.TrimSpace(text)
	a := Addr{Host: strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"), Port: ClientPort}
	if host, port, err := net.SplitHostPort(text); err == nil {
		const maxPort = math.MaxUint16 - AdminOffset
		a.Host = host
		if a.Port, err = strconv.Atoi(port); err != nil || a.Port < 1 || a.Port > maxPort {
			return a, fmt.Errorf("%q: want HOST or HOST:PORT, with a port from 1 to %d", text, maxPort)
		}
	}
	return a, CheckHost(a.Host)
}

var (
	namePattern = regexp.MustCompile(`^\w[\w.-]{0,63}$`)
	// The last label must not be numeric, so that a mistyped IP address is not taken for a name.
	hostPattern = regexp.MustCompile(`^(\w[\w-]*\.)*(\d[\d-]*)?[A-Za-z_][\w-]*\.?$`)
)

// ParseNamed reads NAME=HOST or NAME=HOST:PORT.
func ParseNamed(text string) (string, Addr, error) {
	name, rest, ok := strings.Cut(text, "=")
	if !ok {
		return "", Addr{}, fmt.Errorf("%q: want NAME=HOST or NAME=HOST:PORT", text)
	}
	name = strings.TrimSpace(name)
	if err := CheckName(name); err != nil {
		return "", Addr{}, err
	}
	a, err := Parse(rest)
	return name, a, err
}

// CheckName accepts names that are safe in file names and certificates.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("%q: want a name of 1 to 64 letters, digits, '_', '-' and '.', not starting with '-' or '.'", name)
	}
	return nil
}

// CheckHost accepts a DNS name, which need not resolve, or a specific IP address.
func CheckHost(host string) error {
	ip, err := netip.ParseAddr(host)
	switch {
	case ip.IsUnspecified():
		return fmt.Errorf("%q is a wildcard: want a host at which others can reach the node", host)
	case err != nil && (len(host) > 253 || !hostPattern.MatchString(host)):
		return fmt.Errorf("%q is not a host name or IP address", host)
	}
	return nil
}
