package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	clockTick  = 10 * time.Millisecond // the unit of CPU times in /proc
	sectorSize = 512                   // the unit of a disk's statistics and of a file's blocks
)

// memory is a server's resident memory, in bytes.
type memory struct {
	Anonymous uint64 `json:"anonymous_bytes"`
	Shared    uint64 `json:"shared_bytes"`
}

// families returns each server's process and its children, because PostgreSQL works in those.
func (b *sandbox) families() ([][]procfs.ProcStat, error) {
	if err := b.checkAlive(); err != nil {
		return nil, err
	}
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	families := make([][]procfs.ProcStat, len(b.processes))
	for _, proc := range all {
		stat, err := proc.Stat()
		if err != nil {
			continue // The process has just ended.
		}
		for i, p := range b.processes {
			if pid := p.cmd.Process.Pid; stat.PID == pid || stat.PPID == pid {
				families[i] = append(families[i], stat)
			}
		}
	}
	return families, nil
}

// cpuTime sums the user and system time of all servers and their children.
func (b *sandbox) cpuTime() (time.Duration, error) {
	families, err := b.families()
	return cpuTimeOf(slices.Concat(families...)), err
}

func cpuTimeOf(processes []procfs.ProcStat) (total time.Duration) {
	for _, s := range processes {
		total += time.Duration(int(s.UTime+s.STime)+s.CUTime+s.CSTime) * clockTick
	}
	return total
}

// raisePeak raises peak to the memory that the largest server uses now.
func (b *sandbox) raisePeak(peak *memory) error {
	families, err := b.families()
	for _, family := range families {
		var anonymous uint64
		for _, s := range family {
			m := memoryOf(s.PID)
			anonymous += m.Anonymous
			// A server's processes map the same shared memory, so it is not summed.
			peak.Shared = max(peak.Shared, m.Shared)
		}
		peak.Anonymous = max(peak.Anonymous, anonymous)
	}
	return err
}

// anonymousMemory sums the anonymous memory of all servers and their children.
func (b *sandbox) anonymousMemory() (total uint64, err error) {
	families, err := b.families()
	for _, s := range slices.Concat(families...) {
		total += memoryOf(s.PID).Anonymous
	}
	return total, err
}

// memoryOf returns zeros for a process that has ended.
func memoryOf(pid int) memory {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return memory{}
	}
	status, err := proc.NewStatus()
	if err != nil {
		return memory{}
	}
	return memory{status.RssAnon, status.RssShmem}
}

// largestData returns the disk space that the largest server's directory occupies.
func (b *sandbox) largestData() (largest int64, err error) {
	for _, p := range b.processes {
		var size int64
		err := filepath.Walk(b.file(p.name), func(_ string, info fs.FileInfo, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // The server has just deleted the file.
			}
			if err == nil {
				size += info.Sys().(*syscall.Stat_t).Blocks * sectorSize
			}
			return err
		})
		if err != nil {
			return 0, err
		}
		largest = max(largest, size)
	}
	return largest, nil
}

// diskStatistics returns the kernel's counters for the disk that holds dir.
func diskStatistics(dir string) (string, error) {
	var s unix.Stat_t
	if err := unix.Stat(dir, &s); err != nil {
		return "", err
	}
	stat, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(s.Dev), unix.Minor(s.Dev)))
	if err != nil {
		return "", fmt.Errorf("--data must be on a block device, whose writes can be counted: %w", err)
	}
	return string(stat), nil
}

// diskWritten returns the bytes that all programs have written to the disk that holds dir.
func diskWritten(dir string) (uint64, error) {
	stat, err := diskStatistics(dir)
	if err != nil {
		return 0, err
	}
	return parseDiskWritten(stat)
}

// awaitIdleDisk waits, for at most the given time, until the disk that holds dir has nothing to do. A
// file system may discard the blocks of the previous system's files long after they were deleted, which
// stalls the next system's syncs.
func awaitIdleDisk(ctx context.Context, dir string, limit time.Duration) error {
	syscall.Sync()
	previous := ""
	for deadline := time.Now().Add(limit); time.Now().Before(deadline) && ctx.Err() == nil; {
		stat, err := diskStatistics(dir)
		if err != nil || stat == previous {
			return err
		}
		previous = stat
		notify.Pause(ctx, sampleEvery)
	}
	return ctx.Err()
}

func parseDiskWritten(stat string) (uint64, error) {
	const sectorsWritten = 6
	fields := strings.Fields(stat)
	if len(fields) <= sectorsWritten {
		return 0, fmt.Errorf("the disk's statistics %q have too few fields", stat)
	}
	sectors, err := strconv.ParseUint(fields[sectorsWritten], 10, 64)
	return sectors * sectorSize, err
}

// machineCPU returns the time that all processors have spent in each state.
func machineCPU() (procfs.CPUStat, error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return procfs.CPUStat{}, err
	}
	stat, err := fs.Stat()
	return stat.CPUTotal, err
}

// stealPercent returns the share of CPU time between two readings that a virtual machine's host withheld.
func stealPercent(before, after procfs.CPUStat) float64 {
	total := func(s procfs.CPUStat) float64 {
		return s.User + s.Nice + s.System + s.Idle + s.Iowait + s.IRQ + s.SoftIRQ + s.Steal
	}
	elapsed := total(after) - total(before)
	if elapsed <= 0 {
		return 0
	}
	return 100 * (after.Steal - before.Steal) / elapsed
}
