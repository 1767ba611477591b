package memory

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// This file finds the memory limit that Linux enforces on this process.

// CgroupLimit returns the lowest limit of the process's control group and its ancestors, in bytes, or 0
// if there is none. memory.high counts too, because the kernel throttles a process above it. An error
// means that a limit may exist unseen.
func CgroupLimit() (uint64, error) { return memoryLimit(os.DirFS("/")) }

func memoryLimit(root fs.FS) (lowest uint64, err error) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil // another operating system
	}
	mounts, mountsErr := fs.ReadFile(root, "proc/self/mountinfo")
	if err := errors.Join(err, mountsErr); err != nil {
		return 0, err
	}
	group, v1 := memoryGroup(string(groups))
	if group == "" {
		return 0, nil
	}
	top, dir, ok := locate(string(mounts), group, v1)
	if !ok {
		return 0, fmt.Errorf("the control group %s is not mounted", group)
	}
	files := []string{"memory.max", "memory.high"}
	if v1 {
		files = []string{"memory.limit_in_bytes"}
		lowest, err = inheritedLimit(root, dir)
	}
	for ; ; dir = path.Dir(dir) {
		for _, file := range files {
			limit, readErr := readLimit(root, path.Join(dir, file))
			if err = errors.Join(err, readErr); limit != 0 && (lowest == 0 || limit < lowest) {
				lowest = limit
			}
		}
		if len(dir) <= len(top) {
			return lowest, err
		}
	}
}

// memoryGroup reads lines of the form ID:CONTROLLERS:PATH. The path can contain colons.
func memoryGroup(groups string) (group string, v1 bool) {
	for line := range strings.Lines(groups) {
		switch fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(fields) < 3:
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			return fields[2], true
		case fields[0] == "0":
			group = fields[2]
		}
	}
	return group, false
}

// unescape undoes the escapes of mountinfo.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// locate returns the mount point that shows a group, and the group's directory below it.
func locate(mounts, group string, v1 bool) (top, dir string, ok bool) {
	for line := range strings.Lines(mounts) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(system) < 3 {
			continue
		}
		hasMemory := system[0] == "cgroup" && slices.Contains(strings.Split(system[2], ","), "memory")
		if v1 && !hasMemory || !v1 && system[0] != "cgroup2" {
			continue
		}
		if below, shown := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/"); shown {
			top = unescape(mount[4])
			return top, path.Join(top, below), true
		}
	}
	return "", "", false
}

// readLimit returns 0 for a file that is absent or sets no limit.
func readLimit(root fs.FS, file string) (uint64, error) {
	b, err := fs.ReadFile(root, strings.TrimPrefix(file, "/"))
	text := strings.TrimSpace(string(b))
	if errors.Is(err, fs.ErrNotExist) || text == "max" {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return parseLimit(file, text)
}

// inheritedLimit returns the limit that version 1 reports for a group and its ancestors together. A container
// cannot see the groups above its own.
func inheritedLimit(root fs.FS, dir string) (uint64, error) {
	file := path.Join(dir, "memory.stat")
	b, err := fs.ReadFile(root, strings.TrimPrefix(file, "/"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if text, ok := strings.CutPrefix(line, "hierarchical_memory_limit "); ok {
			return parseLimit(file, strings.TrimSpace(text))
		}
	}
	return 0, nil
}

func parseLimit(file, text string) (uint64, error) {
	const unlimited = 1 << 62 // Version 1 writes the largest multiple of the page size.
	limit, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", file, err)
	}
	if limit >= unlimited {
		return 0, nil
	}
	return limit, nil
}
