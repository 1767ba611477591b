package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// figures holds the results of all parts. The templates read its exported fields and methods.
type figures struct {
	Inboxes, Conversations, Short, Cloud *results
	SDKs                                 sdkResults
}

// origin is what must be the same for all published figures.
type origin struct {
	CPU     string `json:"cpu"`
	Cores   int    `json:"cores"`
	Version string `json:"version"`
}

type sdkResults struct {
	Origin origin `json:"origin"`
	Rounds int    `json:"rounds"`
	Table  string `json:"table"`
}

const sdksFile = "sdks.json"

var sdkTable = regexp.MustCompile(`(?m)^\| SDK \|.*\n\|-.*\n(\|.*\n)+`)

// saveSDKs keeps the table in the output of scripts/bench-sdks.
func saveSDKs(dir, output, version string, rounds int) error {
	table := strings.TrimSpace(sdkTable.FindString(output))
	if table == "" {
		return errors.New("scripts/bench-sdks printed no table")
	}
	encoded, err := json.Marshal(sdkResults{origin{cpuModel(), runtime.NumCPU(), version}, rounds, table})
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, sdksFile), string(encoded))
}

func (r *results) origin() origin {
	o := origin{CPU: r.CPU, Cores: r.Cores}
	for _, s := range r.Systems {
		if s.isSeqsvr() && len(s.Versions) > 0 {
			o.Version = s.Versions[0]
		}
	}
	return o
}

// system returns a system's results, which are empty if it was not measured.
func (r *results) system(name string) *systemResults {
	for _, s := range r.Systems {
		if s.Name == name {
			return s
		}
	}
	return &systemResults{}
}

// loadFigures reads the results of all parts. It refuses a missing or incomplete one, and a mixture of
// machines or builds.
func loadFigures(dir string) (*figures, error) {
	read := func(part, file string, into any) error {
		encoded, err := os.ReadFile(filepath.Join(dir, part, file))
		if err == nil {
			err = json.Unmarshal(encoded, into)
		}
		if err != nil {
			return fmt.Errorf("%w: run --parts %s", err, part)
		}
		return nil
	}
	f := &figures{}
	if err := read(sdksPart, sdksFile, &f.SDKs); err != nil {
		return nil, err
	}
	fields := map[string]**results{"inboxes": &f.Inboxes, "conversations": &f.Conversations, "short": &f.Short, "cloud": &f.Cloud}
	for _, p := range parts {
		r := &results{}
		switch err := read(p.name, "comparison.json", r); {
		case err != nil:
			return nil, err
		case !r.Complete:
			return nil, fmt.Errorf("the part %s is incomplete: run --parts %[1]s", p.name)
		case r.origin() != f.SDKs.Origin:
			return nil, fmt.Errorf("the part %s is from %v, but the part %s from %v: measure all parts on one machine with one build",
				p.name, r.origin(), sdksPart, f.SDKs.Origin)
		}
		*fields[p.name] = r
	}
	return f, nil
}

// A headline is one figure of seqsvr beside the best that another replicated system reached.
type headline struct{ Own, Peer, PeerTitle string }

// headlineOf compares a system with its peers. value returns 0 for a system that has no such figure.
func (r *results) headlineOf(own string, value func(*systemResults) float64, lowerIsBetter bool, format func(float64) string) headline {
	h := headline{Own: format(value(r.system(own))), Peer: notMeasured}
	best := 0.0
	for _, s := range r.Systems {
		v := value(s)
		if s.isSeqsvr() || !s.Replicated || v == 0 {
			continue
		}
		if best == 0 || (v < best) == lowerIsBetter {
			best, h.Peer, h.PeerTitle = v, format(v), s.Title
		}
	}
	return h
}

// Headlines returns the figures of the READMEs: inboxes, conversations, latency on cloud disks and the outage.
func (f *figures) Headlines() []headline {
	users := func(s *systemResults) float64 { return s.Medians["users"].PerSecond }
	full := func(s *systemResults) float64 { return s.steadyOrZero().FullRate }
	// The latency without pauses is one that every system has: none can fall behind a schedule.
	latency := func(s *systemResults) float64 { return s.Medians["chat"].P50 }
	return []headline{
		f.Inboxes.headlineOf("seqsvr", users, false, measured),
		f.Conversations.headlineOf("seqsvr-exact", full, false, measured),
		f.Cloud.headlineOf("seqsvr-exact", latency, true, milliseconds),
		f.Short.headlineOf("seqsvr-exact", (*systemResults).outage, true, seconds),
	}
}

func (s *systemResults) outage() float64 {
	return spreadOf(s.Kills, func(k killResult) float64 { return k.Outage }).median
}

func (s system) isSeqsvr() bool { return strings.HasPrefix(s.Name, "seqsvr") }

func seconds(x float64) string { return fmt.Sprintf("%.1f s", x) }

func milliseconds(x float64) string { return figure(x) + " ms" }
