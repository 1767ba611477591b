package node

import (
	"net"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// storeConfigOf configures a StoreSvr on open listeners; http may be nil.
func storeConfigOf(c *config.StoreSvr, own *certs.Own, log *zap.Logger, rpc, http net.Listener) StoreConfig {
	cfg := StoreConfig{
		ID: c.Node, Cluster: c.Cluster, Set: c.Set, ClusterID: c.ClusterID,
		RPCAddr: c.RPCAdvertise, RaftAddr: c.RaftAdvertise, HTTPAddr: advertised(http, c.HTTPAdvertise),
		Bootstrap: c.Bootstrap, Sections: c.Sections, Spaces: c.SpaceList,
		Directory: c.Directory, FreezeTimeout: c.FreezeTimeout, PartKeys: c.PartKeys,
		LeaseTTL: c.LeaseTTL, RaftTimeout: c.RaftTimeout,
		SnapshotThreshold: c.SnapshotThreshold, TrailingLogs: c.TrailingLogs, Logger: log,
		StateFile: disk.Options{HardKeys: memory.DirtyKeys(c.StoreMemoryMB)}, RequestIDs: memory.RequestIDs(c.StoreMemoryMB),
		Certs: own, InitialAdmin: c.InitialAdmin,
		BackupDir: c.BackupDir, BackupURL: c.BackupURL, BackupEvery: c.BackupEvery, BackupKeep: c.BackupKeep,
		Dir: c.Data, RaftListen: c.RaftListen, RPC: rpc, HTTP: http,
		MaxMessageBytes: c.MaxMessageBytes, Pprof: c.Pprof, HTTPAllowedHosts: c.HTTPAllowedHosts, LogDelay: c.TestLogDelay,
	}
	for _, p := range c.PeerList {
		cfg.Peers = append(cfg.Peers, state.StoreNode{ID: p.ID, RaftAddr: p.RaftAddr, RPCAddr: p.RPCAddr, HTTPAddr: p.HTTPAddr})
	}
	return cfg
}

// AllocConfigOf returns the configuration for an AllocSvr that serves on the given listeners. Only the
// RPC listener is required.
func AllocConfigOf(c *config.AllocSvr, own *certs.Own, log *zap.Logger, rpc, redis, http, admin net.Listener) AllocConfig {
	steps, nameSteps := c.Steps.Rules()
	return AllocConfig{
		Node: c.Node, Cluster: c.Cluster,
		Addr:      advertised(rpc, c.RPCAdvertise),
		RedisAddr: advertised(redis, c.RedisAdvertise),
		HTTPAddr:  advertised(http, c.HTTPAdvertise),
		Stores:    c.Stores, ArenaPath: c.Arena, ArenaMaxBytes: int64(c.ArenaMaxMB) << 20, DataDir: c.Data,
		IdleAfter: negativeIfZero(c.IdleAfter), ArenaHighWater: negativeIfZero(c.ArenaHighWater), ArenaHugePages: c.ArenaHugePages,
		Steps: steps, NameSteps: nameSteps, Spaces: c.SpaceSettings, Window: c.Requests.Window, WindowEntriesMax: c.Requests.EntriesMax,
		MaxN: c.MaxN, MaxBatchKeys: c.MaxBatchKeys, MaxInFlight: c.MaxInFlight, MaxWatchedKeys: c.MaxWatchedKeys,
		StopLinger: c.StopLinger, StopTimeout: c.StopTimeout, Logger: log,
		RPC: rpc, Redis: redis, HTTP: http, Admin: admin, AdminAddr: advertised(admin, c.AdminAdvertise), Certs: own,
		AdminOnRPC: c.AdminOnRPC, RedisPassword: c.RedisPassword, MaxMessageBytes: c.MaxMessageBytes, Pprof: c.Pprof, HTTPAllowedHosts: c.HTTPAllowedHosts,
		RedisDatabases: c.RedisDatabases, RedisClusterOnly: c.RedisClusterOnly, RedisIgnoreLifetimes: c.RedisIgnoreLifetimes,
		MaxKeysInFlight: c.MaxKeysInFlight, SlowThreshold: negativeIfZero(c.SlowThreshold),
	}
}

// negativeIfZero converts 0, which disables a setting in the configuration file, to -1, which
// disables it in package allocsvr.
func negativeIfZero[T ~int | ~int64](v T) T {
	if v == 0 {
		return -1
	}
	return v
}

// advertised returns the address to publish for ln: addr, with port 0 replaced by the actual port.
// It returns "" if ln is nil.
func advertised(ln net.Listener, addr string) string {
	if ln == nil {
		return ""
	}
	if host, port, err := net.SplitHostPort(addr); err == nil && port == "0" {
		_, port, _ = net.SplitHostPort(ln.Addr().String())
		return net.JoinHostPort(host, port)
	}
	return addr
}
