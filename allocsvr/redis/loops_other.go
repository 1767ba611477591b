//go:build !linux

package redis

import "net"

// The loops type is a stub for systems without epoll, where each connection has its own goroutine.
type loops struct{}

func (*loops) start(*Server) error        { return nil }
func (*loops) take(net.Conn, client) bool { return false }
func (*loops) checkNotifications()        {}
