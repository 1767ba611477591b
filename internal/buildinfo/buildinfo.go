// Package buildinfo reports the version of the running binary, from the build information that the
// Go toolchain embeds.
package buildinfo

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"sync"
)

// Version is set by release builds: -ldflags "-X …/internal/buildinfo.Version=1.2.3".
var Version = ""

// Info describes a build.
type Info struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Time    string `json:"time,omitempty"`
	Dirty   bool   `json:"dirty,omitempty"`
	Go      string `json:"go"`
}

// Get returns the build information, which is read once and cached.
var Get = sync.OnceValue(func() Info {
	i := Info{Version: Version, Go: runtime.Version()}
	if b, ok := debug.ReadBuildInfo(); ok {
		for _, s := range b.Settings {
			switch s.Key {
			case "vcs.revision":
				i.Commit = s.Value
			case "vcs.time":
				i.Time = s.Value
			case "vcs.modified":
				i.Dirty = s.Value == "true"
			}
		}
		if i.Version == "" && b.Main.Version != "(devel)" {
			i.Version = b.Main.Version
		}
	}
	i.Version = cmp.Or(i.Version, "devel")
	return i
})

// String returns the version. For a development build it appends the abbreviated commit.
func (i Info) String() string {
	s := i.Version
	if len(i.Commit) >= 12 && i.Version == "devel" {
		s += "-" + i.Commit[:12]
	}
	return s
}
