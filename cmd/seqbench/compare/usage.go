package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const clockTick = 10 * time.Millisecond // the unit of CPU times in /proc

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
			if pid := p.Cmd().Process.Pid; stat.PID == pid || stat.PPID == pid {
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

// anonymousMemory sums the anonymous memory of all servers and their children.
func (b *sandbox) anonymousMemory() (total uint64, err error) {
	families, err := b.families()
	for _, s := range slices.Concat(families...) {
		total += anonymousMemoryOf(s.PID)
	}
	return total, err
}

// anonymousMemoryOf returns 0 for a process that has ended.
func anonymousMemoryOf(pid int) uint64 {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}
	status, err := proc.NewStatus()
	if err != nil {
		return 0
	}
	return status.RssAnon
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
		notify.Pause(ctx, 500*time.Millisecond)
	}
	return ctx.Err()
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
