package main

import (
	"fmt"
	"slices"
	"strings"
)

// figures has the result of each part, under its name. The templates read it and its exported methods.
type figures map[string]*results

// loadFigures reads the results of all parts. It refuses one with other flags, because the pages describe today's.
func (o *publishOptions) loadFigures() (figures, error) {
	f := figures{}
	for _, p := range parts {
		r := &results{}
		if err := readJSON(o.resultPath(p), r); err != nil {
			return nil, err
		}
		if r.Flags != o.flagsOf(p) {
			return nil, fmt.Errorf("%s was measured with other flags", o.resultPath(p))
		}
		f[p.name] = r
	}
	return f, nil
}

// Machines names the processors of all parts.
func (f figures) Machines() string {
	var all []string
	for _, r := range f {
		all = append(all, fmt.Sprintf("%d cores of %s", r.Cores, r.CPU))
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " or ")
}

// Versions lists the alternatives' programs. The saved results also name seqsvr's builds.
func (f figures) Versions() string {
	var all []*systemResults
	for _, r := range f {
		all = append(all, r.Systems...)
	}
	return strings.Join(slices.DeleteFunc(versionsOf(all), func(line string) bool { return strings.HasPrefix(line, "seq") }), "\n")
}
