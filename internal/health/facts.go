package health

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file derives the facts about a Set that seqctl status and the console show beside its
// problems. A fact is never a problem, so it does not change the exit status of status --check.
// What no reachable node reports is unknown.

// These are the states of backups and certificates.
const (
	on      = "on"
	off     = "off"
	unknown = "unknown"
)

// Facts describes one Set.
type Facts struct {
	Versions []Version `json:"versions"`
	// ExactSpaces is omitted if it is unknown.
	ExactSpaces []string `json:"exact_spaces,omitzero"`
	// ToleratedFailures is how many more nodes may fail while the Set serves. It is omitted
	// without a leader.
	ToleratedFailures *int         `json:"tolerated_failures,omitempty"`
	Backups           Backups      `json:"backups"`
	Certificates      Certificates `json:"certificates"`
	// StoredKeys is omitted until a leader has counted them.
	StoredKeys *uint64 `json:"stored_keys,omitempty"`
	// Summary says the same for people.
	Summary []Line `json:"summary"`
}

// Version lists the nodes that run one version, which may be "unknown".
type Version struct {
	Version string   `json:"version"`
	Nodes   []string `json:"nodes"`
}

// Backups describes the scheduled backups of all stores.
type Backups struct {
	State string `json:"state"`
	// Node has the newest backup. It is empty if none is known.
	Node  string `json:"node,omitempty"`
	AgeMS uint64 `json:"age_ms,omitempty"`
	// UploadURL is the folder with the newest upload, or empty if no store uploads. UploadAgeMS is 0 if
	// there is no upload yet.
	UploadURL   string `json:"upload_url,omitempty"`
	UploadAgeMS uint64 `json:"upload_age_ms,omitempty"`
}

// Certificates describes the certificates that expire first.
type Certificates struct {
	State     string    `json:"state"`
	Node      string    `json:"node,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
	CAExpires time.Time `json:"ca_expires,omitzero"`
	// Unknown lists the nodes that did not report theirs.
	Unknown []string `json:"unknown,omitempty"`
}

// FactsOf returns the facts about a Set.
func FactsOf(s *Set, now time.Time) Facts {
	f := Facts{Versions: versions(s), Backups: backups(s), Certificates: certificates(s)}
	if s.GetClockMs() != 0 && s.GetSections() != 0 { // A store with data has answered.
		f.ExactSpaces = append([]string{}, s.GetExactSpaces()...)
	}
	stores, allocs := SpareStores(s), spareAllocs(s)
	if s.Leader() != nil {
		f.ToleratedFailures = new(max(0, min(stores, allocs)))
	}
	f.Summary = []Line{
		toleranceLine(f.ToleratedFailures, stores), versionsLine(f.Versions), exactLine(f.ExactSpaces),
		backupLine(f.Backups), certificateLine(f.Certificates, now),
	}
	if f.Backups.UploadURL != "" {
		f.Summary = slices.Insert(f.Summary, len(f.Summary)-1, uploadLine(f.Backups))
	}
	if s.GetKeysCounted() {
		f.StoredKeys = new(s.GetStoredKeys())
		f.Summary = append(f.Summary, Line{Label: "stored keys", Text: strconv.FormatUint(*f.StoredKeys, 10)})
	}
	f.Summary = append(f.Summary, unmetLines(s)...)
	return f
}

// node is a store, an AllocSvr, or both if they share a name.
type node struct {
	id, version string
	reports     []*seqpb.NodeReport
}

func nodes(s *Set) []node {
	byID := map[string]node{}
	add := func(id, version string, report *seqpb.NodeReport) {
		n := byID[id]
		n.id, n.version = id, cmp.Or(n.version, version)
		if report != nil {
			n.reports = append(n.reports, report)
		}
		byID[id] = n
	}
	for _, n := range s.GetStores() {
		add(n.Id, n.Version, n.Report)
	}
	for _, n := range s.GetAllocs() {
		add(n.Id, n.Version, n.Report)
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b node) int { return cmp.Compare(a.id, b.id) })
}

func versions(s *Set) []Version {
	running := map[string][]string{}
	for _, n := range nodes(s) {
		version := cmp.Or(n.version, unknown)
		running[version] = append(running[version], n.id)
	}
	all := []Version{}
	for _, version := range slices.Sorted(maps.Keys(running)) {
		all = append(all, Version{version, running[version]})
	}
	return all
}

// SpareStores returns how many stores the quorum can still lose. It is negative without a quorum.
func SpareStores(s *Set) int {
	var voters, up int
	for _, n := range s.GetStores() {
		if n.Voter {
			voters++
		}
		if n.Voter && n.Role != "joining" && !s.IsSilent(n) && n.Report.GetDiskStalledMs() == 0 {
			up++
		}
	}
	return up - (voters/2 + 1)
}

// spareAllocs returns how many AllocSvrs can fail while one remains to take their sections.
func spareAllocs(s *Set) int {
	able := map[string]bool{}
	for _, n := range s.GetAllocs() {
		if (n.State == "serving" || n.State == "idle") && n.Unreachable == "" && !s.Expired(n) {
			able[n.Id] = true
		}
	}
	return len(able) - 1
}

func backups(s *Set) Backups {
	allReport := len(s.GetStores()) > 0
	var b Backups
	for _, n := range s.GetStores() {
		every, age := n.Report.GetBackupEveryMs(), n.Report.GetBackupAgeMs()
		allReport = allReport && n.Report != nil
		if every != 0 {
			b.State = on
		}
		if age != 0 && (b.Node == "" || age < b.AgeMS) {
			b.Node, b.AgeMS = n.Id, age
		}
		if age := n.Report.GetUploadAgeMs(); b.UploadURL == "" || age != 0 && (b.UploadAgeMS == 0 || age < b.UploadAgeMS) {
			b.UploadURL, b.UploadAgeMS = n.Report.GetUploadUrl(), age
		}
	}
	if b.State == "" && allReport {
		b.State = off
	}
	b.State = cmp.Or(b.State, unknown)
	return b
}

func certificates(s *Set) Certificates {
	c := Certificates{State: unknown}
	for _, n := range nodes(s) {
		if len(n.reports) == 0 {
			c.Unknown = append(c.Unknown, n.id)
		}
		for _, r := range n.reports {
			if c.State == unknown {
				c.State = off
			}
			if lower(&c.Expires, r.CertExpiryMs) {
				c.State, c.Node = on, n.id
			}
			lower(&c.CAExpires, r.CaExpiryMs)
		}
	}
	if c.State != on { // Nodes with and without TLS cannot form a Set.
		c.Unknown = nil
	}
	return c
}

// lower sets earliest to a time in Unix ms, and reports true, if that time is known and earlier.
func lower(earliest *time.Time, ms int64) bool {
	at := time.UnixMilli(ms).UTC()
	if ms == 0 || (!earliest.IsZero() && !at.Before(*earliest)) {
		return false
	}
	*earliest = at
	return true
}
