package node

import "net"

func (c *AllocConfig) servesAdminOnRPC() bool {
	if c.AdminOnRPC != nil {
		return *c.AdminOnRPC
	}
	for _, ln := range []net.Listener{c.RPC, c.Admin, c.Redis, c.HTTP} {
		if ln == nil {
			continue
		}
		if addr, ok := ln.Addr().(*net.TCPAddr); !ok || !addr.IP.IsLoopback() {
			return false
		}
	}
	return true
}
