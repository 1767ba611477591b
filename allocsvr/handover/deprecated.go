// Package handover keeps the former import path of request ID transfers between nodes.
//
// Deprecated: Use package requestid.
package handover

import "github.com/seqsvr/seqsvr/allocsvr/requestid"

// Deprecated: Use package requestid.
type (
	Carrier  = requestid.Carrier
	Config   = requestid.Config
	DialPeer = requestid.DialPeer
	Item     = requestid.Item
	PeerConn = requestid.PeerConn
	Stage    = requestid.Stage
	Target   = requestid.Target
)

// Deprecated: Use requestid.NewCarrier.
func NewCarrier(cfg Config) *Carrier { return requestid.NewCarrier(cfg) }
