// Package session keeps the former import path of an AllocSvr's session with its stores.
//
// Deprecated: Use package storelink.
package session

import "github.com/seqsvr/seqsvr/allocsvr/storelink"

// Deprecated: Use package storelink.
type (
	Config        = storelink.Config
	DialStore     = storelink.DialStore
	Handler       = storelink.Handler
	Identity      = storelink.Identity
	Peer          = storelink.Peer
	RefusedError  = storelink.RefusedError
	Session       = storelink.Session
	SessionStream = storelink.SessionStream
	StoreConn     = storelink.StoreConn
)

// Deprecated: Use storelink.Protocol.
const Protocol = storelink.Protocol

// Deprecated: Use package storelink.
var (
	ErrElsewhere = storelink.ErrElsewhere
	ErrNoLeader  = storelink.ErrNoLeader
)

// Deprecated: Use storelink.NewSession.
func New(cfg Config) *Session { return storelink.NewSession(cfg) }
