package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// figures holds the results of all parts. The templates read its exported fields and methods.
type figures struct {
	Messages, Inboxes, Conversations, Kills, Short, Cloud, Push, Surge, Fleet *results
	Protocols                                                                 callCosts
	SDKs                                                                      sdkResults
}

// origin is what must be the same for all published figures.
type origin struct {
	CPU     string `json:"cpu"`
	Cores   int    `json:"cores"`
	Version string `json:"version"`
}

func thisMachine(version string) origin { return origin{cpuModel(), runtime.NumCPU(), version} }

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
	return writeJSON(filepath.Join(dir, sdksFile), sdkResults{thisMachine(version), rounds, table})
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

func readJSON(path string, into any) error {
	encoded, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(encoded, into); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func writeJSON(path string, value any) error {
	encoded, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(path, string(encoded)+"\n")
}

func (o *publishOptions) resultPath(p part, system string) string {
	return filepath.Join(o.out, p.name, system+".json")
}

// loadResult reads one system's result. It refuses one that is incomplete, or has other flags or
// another origin. The build of seqsvr does not matter to the other systems.
func (o *publishOptions) loadResult(p part, name string, want origin) (*results, error) {
	r, path := &results{}, o.resultPath(p, name)
	if err := readJSON(path, r); err != nil {
		return nil, err
	}
	s := r.system(name)
	if !r.Complete || len(s.Versions) == 0 {
		return nil, fmt.Errorf("%s is incomplete", path)
	}
	got := origin{r.CPU, r.Cores, want.Version}
	if s.isSeqsvr() {
		got.Version = s.Versions[0]
	}
	switch {
	case got != want:
		return nil, fmt.Errorf("%s is from %v, not from %v: measure all parts on one machine with one build", path, got, want)
	case r.Flags != o.flagsOf(p, name):
		return nil, fmt.Errorf("%s was measured with other flags", path)
	}
	return r, nil
}

// loadFigures reads the results of all parts.
func (o *publishOptions) loadFigures() (*figures, error) {
	costs, err := readCallCosts(filepath.Join(o.out, protocolsFile))
	if err != nil {
		return nil, err
	}
	f := &figures{Protocols: costs}
	if err := readJSON(filepath.Join(o.out, sdksFile), &f.SDKs); err != nil {
		return nil, err
	}
	fields := f.byPart()
	for _, p := range parts {
		want, err := o.originOf(p)
		if err != nil {
			return nil, err
		}
		var systems []*systemResults
		for _, name := range o.systemsOf(p) {
			r, err := o.loadResult(p, name, want)
			if err != nil {
				return nil, err
			}
			systems = append(systems, r.system(name))
			r.Systems, *fields[p.name] = systems, r
		}
	}
	return f, nil
}

// originOf returns the origin that all results of a part must have. Most parts share that of the first.
func (o *publishOptions) originOf(p part) (origin, error) {
	if !slices.Contains(separateParts, p.name) {
		p = parts[0]
	}
	var r results
	own := p.systems[0] // Each part lists seqsvr first.
	if err := readJSON(o.resultPath(p, own), &r); err != nil {
		return origin{}, err
	}
	version := ""
	if versions := r.system(own).Versions; len(versions) > 0 { // Otherwise loadResult refuses it.
		version = versions[0]
	}
	return origin{r.CPU, r.Cores, version}, nil
}

func (f *figures) byPart() map[string]**results {
	return map[string]**results{
		"inboxes": &f.Inboxes, "conversations": &f.Conversations, "kills": &f.Kills, "short": &f.Short,
		"cloud": &f.Cloud, pushPart: &f.Push, surgePart: &f.Surge, fleetPart: &f.Fleet, messagesPart: &f.Messages,
	}
}

// saveReports writes each part as one comparison of all its systems.
func (f *figures) saveReports(dir string) error {
	for name, field := range f.byPart() {
		report := **field
		report.Flags = "" // they name a single system
		if err := report.save(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return writeJSON(filepath.Join(dir, sdksPart, sdksFile), f.SDKs)
}
