package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// Preflight checks a valid configuration against this machine, without changing anything.
func (c *AllocSvr) Preflight(k *Keys) error {
	checkDescriptors(k)
	checkMemory(k, "arena_max_mb", c.ArenaMaxMB)
	arenaDir, _ := filepath.Split(c.Arena)
	return errors.Join(
		c.Security.preflight(k, c.Cluster, c.Node, c.RPCAdvertise), checkPorts(k, c.endpoints()),
		checkWritable(k, "data", c.Data), checkWritable(k, "arena", arenaDir))
}

// Preflight checks a valid configuration against this machine, without changing anything.
func (c *StoreSvr) Preflight(k *Keys) error {
	checkDescriptors(k)
	checkMemory(k, "store_memory_mb", c.StoreMemoryMB)
	return errors.Join(c.Security.preflight(k, c.Cluster, c.Node, c.RPCAdvertise), checkPorts(k, c.endpoints()), c.checkDirs(k))
}

// Preflight checks a valid configuration against this machine, without changing anything.
func (c *Combined) Preflight(k *Keys) error {
	checkDescriptors(k)
	checkMemory(k, "store_memory_mb plus arena_max_mb", c.Store.StoreMemoryMB+c.Alloc.ArenaMaxMB)
	warnIfForeign(k, "advertise-host", c.advertiseHost)
	a := &c.Alloc
	problems := []error{
		a.Security.preflight(c.allocKeys(k), a.Cluster, a.Node, a.RPCAdvertise),
		c.Store.checkDirs(k), checkWritable(k, "arena-dir", filepath.Dir(a.Arena)),
	}
	for _, l := range c.listeners() {
		problems = append(problems, checkBindable(k, l.flag, *l.listen))
	}
	return errors.Join(problems...)
}

// warnIfForeign warns about an IP address that no interface of this machine has. It does not check
// names, which may resolve only once the node runs.
func warnIfForeign(k *Keys, flag, host string) {
	ip := net.ParseIP(host)
	own, err := net.InterfaceAddrs()
	if ip == nil || ip.IsLoopback() || err != nil {
		return
	}
	for _, addr := range own {
		if network, ok := addr.(*net.IPNet); ok && network.IP.Equal(ip) {
			return
		}
	}
	k.warn(flag, "%s is not an address of this machine: unless it is forwarded here, this is another node's configuration", host)
}

// descriptorsAdvised leaves room for a full RPC or Redis port and a full HTTP port.
const descriptorsAdvised = 16384

func checkDescriptors(k *Keys) {
	if capacity, limit := connlimit.Capacity(); limit < descriptorsAdvised {
		*k.warnings = append(*k.warnings, fmt.Errorf(
			"the limit of %d open files allows only %d connections on all ports together: raise it to %d or more (ulimit -n, LimitNOFILE)",
			limit, capacity, descriptorsAdvised))
	}
}

// checkMemory warns if the named settings allow more memory than the machine is known to have.
func checkMemory(k *Keys, settings string, mb int) {
	if machineMB := int(memory.MachineBytes() >> 20); machineMB != 0 && mb > machineMB {
		*k.warnings = append(*k.warnings, fmt.Errorf(
			"%s is %d, but this machine or container has %d MB, so the node can run out of memory under load", settings, mb, machineMB))
	}
}

func (s *Security) preflight(k *Keys, cluster, node, advertised string) error {
	if s.dir != "" && !k.given("tls-cert") {
		k = k.renamed(map[string]string{"tls-cert": "tls-dir"})
	}
	if !s.secure() {
		return nil
	}
	own, err := certs.Open(s.Files, cluster, node, nil)
	if err != nil {
		return k.Problem("tls-cert", "%v", err)
	}
	if host, _, _ := address(advertised); !own.Covers(host) {
		k.warn("tls-cert", "the certificate does not name %s, so clients reject it at that address", host)
	}
	return nil
}

func (c *StoreSvr) checkDirs(k *Keys) error {
	err := checkWritable(k, "data", c.Data)
	if k.given("backup-dir") { // The default is inside the data directory.
		err = errors.Join(err, checkBackupDir(k, c.BackupDir))
	}
	if err != nil {
		return err
	}
	id, exists, err := disk.LoadIdentity(c.Data)
	if exists {
		err = id.Check(c.Data, disk.Identity{Cluster: c.Cluster, Set: c.Set, Node: c.Node})
	}
	return k.wrap("data", err)
}

func nearestExisting(dir string) string {
	for dir != filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// warnIfVolatile warns about a directory that must be durable but is held in memory.
func warnIfVolatile(k *Keys, flag, dir, consequence string) {
	if dir != "" && inMemory(nearestExisting(dir)) {
		k.warn(flag, "%s is on an in-memory file system, so %s: use a disk", dir, consequence)
	}
}

// backupDirPatience is how long a start waits for backup_dir. It is shorter than a lease, so that a crashed node
// still keeps its session.
const backupDirPatience = time.Second

// checkBackupDir only warns of a directory that hangs, because the Set may need this store for its quorum.
func checkBackupDir(k *Keys, dir string) error {
	answered := make(chan struct{})
	go func() { // A file system that hangs cannot be interrupted.
		defer close(answered)
		inMemory(nearestExisting(dir))
	}()
	select {
	case <-answered:
		warnIfVolatile(k, "backup-dir", dir, "a reboot erases the backups")
		return checkWritable(k, "backup-dir", dir)
	case <-time.After(backupDirPatience):
		k.warn("backup-dir", "%s does not answer: check its disk or network share", dir)
		return nil
	}
}

// checkWritable tries to create a file in dir or, if dir is missing, in its nearest existing parent.
func checkWritable(k *Keys, flag, dir string) error {
	if dir == "" {
		return nil
	}
	existing := nearestExisting(dir)
	f, err := os.CreateTemp(existing, ".seqsvr-check-")
	switch {
	case err == nil:
		return errors.Join(f.Close(), os.Remove(f.Name()))
	case existing != dir && errors.Is(err, fs.ErrPermission):
		// Only warn, because the package installer or systemd usually creates the directory.
		k.warn(flag, "%s does not exist and this user cannot create it: create it before the first start", dir)
		return nil
	}
	return k.Problem(flag, "cannot write to %s: %v", dir, errors.Unwrap(err))
}

func checkBindable(k *Keys, flag, addr string) error {
	if addr == "" {
		return nil
	}
	ln, err := net.Listen("tcp", addr)
	switch {
	case err == nil:
		return ln.Close()
	case errors.Is(err, syscall.EADDRINUSE):
		k.warn(flag, "%s is in use, which is expected only if this node is running", addr)
		return nil
	}
	return k.Problem(flag, "%v", err)
}

// checkDistinct returns an error for each pair of listeners that would use the same port.
func checkDistinct(k *Keys, listeners []listener) (problems []error) {
	for i, l := range listeners {
		host, port, _ := address(*l.listen)
		for _, other := range listeners[:i] {
			otherHost, otherPort, _ := address(*other.listen)
			if port == 0 || port != otherPort || host != otherHost && !wildcard(host) && !wildcard(otherHost) {
				continue
			}
			switch {
			case k.given(l.flag):
				problems = append(problems, k.Problem(l.flag, "port %d is also used by %s", port, other.describe(k)))
			case k.given(other.flag):
				problems = append(problems, k.Problem(other.flag, "port %d is also used by %s", port, l.describe(k)))
			default:
				problems = append(problems, k.Problem("listen", "%s and %s would share port %d", l.describe(k), other.describe(k), port))
			}
		}
	}
	return problems
}

func (l listener) describe(k *Keys) string {
	switch {
	case k.given(l.flag):
		return fileKey(l.flag)
	case l.offset != 0:
		return fmt.Sprintf("%s (by default, the listen port + %d)", fileKey(l.flag), l.offset)
	}
	return fileKey(l.flag) + " (by default)"
}

// checkPorts checks that the listeners of a standalone StoreSvr or AllocSvr use distinct ports.
func checkPorts(k *Keys, endpoints []endpoint) error {
	var listeners []listener
	for _, e := range endpoints {
		listeners = append(listeners, listener{flag: e.flag + "-listen", listen: e.listen})
	}
	return errors.Join(checkDistinct(k, listeners)...)
}

// checkNotDev rejects a `seqsvr dev` directory, because a store there would restart counters at 1.
func checkNotDev(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "cluster.json")); dir != "" && err == nil {
		return fmt.Errorf("%s belongs to seqsvr dev: choose another directory, and move the counters with seqctl backup and restore", dir)
	}
	return nil
}

// defaultStoreMemory returns the default of store_memory_mb. It warns if a limit may have been missed.
func defaultStoreMemory(k *Keys, arenaMB int) int {
	mb := memory.ForMachine(memory.MachineBytes(), arenaMB)
	if _, err := memory.CgroupLimit(); err != nil {
		k.warn("store-memory-mb", "the default of %d may exceed a memory limit that cannot be read (%v): set it", mb, err)
	}
	return mb
}
