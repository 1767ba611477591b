package sim

import "github.com/seqsvr/seqsvr/chaos/sim/network"

// Deprecated: Use package network.
type (
	Message = network.Message
	Network = network.Network
	Verdict = network.Verdict
	Weather = network.Weather
)

// Deprecated: Use package network.
var (
	ErrRefused = network.ErrRefused
	ErrReset   = network.ErrReset
	ErrTimeout = network.ErrTimeout
)
