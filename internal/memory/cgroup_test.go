package memory

import (
	"testing"
	"testing/fstest"
)

func TestMemoryLimitIsFoundInEveryLayout(t *testing.T) {
	const pod = "/system.slice/containerd.service/kubepods-pod1.slice:cri-containerd:abc"
	for name, c := range map[string]struct {
		groups, root, system string
		files                map[string]string
		want                 uint64
		fails                bool
	}{
		"container":    {"0::/", "/", "cgroup2", map[string]string{"memory.max": "300\n", "memory.high": "max\n"}, 300, false},
		"parent slice": {"0::/a/b", "/", "cgroup2", map[string]string{"a/memory.max": "300", "a/b/memory.max": "900"}, 300, false},
		"MemoryHigh":   {"0::/a/b", "/", "cgroup2", map[string]string{"a/b/memory.max": "900", "a/b/memory.high": "300"}, 300, false},
		"colons":       {"0::/\n4:memory:" + pod, pod, "cgroup", map[string]string{"memory.limit_in_bytes": "300"}, 300, false},
		"no limit":     {"4:memory:/", "/", "cgroup", map[string]string{"memory.limit_in_bytes": "9223372036854771712"}, 0, false},
		"hidden parent": {"4:memory:/t/c", "/t/c", "cgroup", map[string]string{
			"memory.limit_in_bytes": "9223372036854771712", "memory.stat": "cache 1\nhierarchical_memory_limit 300\nhierarchical_memsw_limit 7\n",
		}, 300, false},
		"no parent's limit": {"4:memory:/", "/", "cgroup", map[string]string{"memory.stat": "hierarchical_memory_limit 9223372036854771712\n"}, 0, false},
		"no group":          {"3:cpu:/", "/", "cgroup", nil, 0, false},
		"not mounted":       {"0::/ab", "/a", "cgroup2", nil, 0, true},
		"garbled":           {"0::/", "/", "cgroup2", map[string]string{"memory.max": "lots"}, 0, true},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":    {Data: []byte(c.groups + "\n")},
			"proc/self/mountinfo": {Data: []byte("40 36 0:36 " + c.root + " /sys/fs/cgroup rw - " + c.system + " cgroup rw,memory\n")},
		}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got, err := memoryLimit(root); got != c.want || (err != nil) != c.fails {
			t.Errorf("%s: %d, %v", name, got, err)
		}
	}
}
