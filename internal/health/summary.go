package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
)

// Line is one fact in words. The texts are not stable.
type Line struct {
	Label string `json:"label"`
	Text  string `json:"text"`
	// Warn marks a fact that deserves an operator's attention.
	Warn bool `json:"warn,omitempty"`
}

const (
	labelVersions     = "versions"
	labelExact        = "exact spaces"
	labelBackup       = "newest backup"
	labelUpload       = "newest upload"
	labelCertificates = "certificates"
	labelUnmet        = "configuration"
)

// namesMax is the longest list of nodes that a line spells out.
const namesMax = 5

func names(ids []string) string {
	if len(ids) > namesMax {
		return fmt.Sprintf("%d nodes", len(ids))
	}
	return strings.Join(ids, ", ")
}

func toleranceLine(tolerated *int, spareStores int) Line {
	l := Line{Label: "tolerates"}
	switch {
	case tolerated == nil:
		l.Text = unknown
	case *tolerated == 1:
		l.Text = "1 failure"
	case *tolerated > 1:
		l.Text = fmt.Sprintf("%d failures", *tolerated)
	case spareStores <= 0:
		l.Text, l.Warn = "no failure: the quorum needs every running store", true
	default:
		l.Text, l.Warn = "no failure: it has no spare AllocSvr", true
	}
	return l
}

func versionsLine(versions []Version) Line {
	var parts []string
	for _, v := range versions {
		parts = append(parts, v.Version+" on "+names(v.Nodes))
	}
	l := Line{Label: labelVersions, Text: strings.Join(parts, "; ")}
	if len(versions) == 0 {
		l.Text = unknown
	} else if len(versions) == 1 {
		l.Text = versions[0].Version
	}
	return l
}

func exactLine(spaces []string) Line {
	l := Line{Label: labelExact, Text: strings.Join(spaces, ", ")}
	if spaces == nil {
		l.Text = unknown
	} else if len(spaces) == 0 {
		l.Text = "none"
	}
	return l
}

func backupLine(b Backups) Line {
	l := Line{Label: labelBackup}
	switch {
	case b.Node != "":
		l.Text = fmt.Sprintf("%s old, on %s", rounded(time.Duration(b.AgeMS)*time.Millisecond), b.Node)
	case b.State == on:
		l.Text = "none yet"
	case b.State == off:
		l.Text = "none scheduled"
	default:
		l.Text = unknown
	}
	return l
}

func uploadLine(b Backups) Line {
	age := "none yet"
	if b.UploadAgeMS != 0 {
		age = rounded(time.Duration(b.UploadAgeMS)*time.Millisecond) + " old"
	}
	return Line{Label: labelUpload, Text: age + ", in " + b.UploadURL}
}

func certificateLine(c Certificates, now time.Time) Line {
	l := Line{Label: labelCertificates}
	switch c.State {
	case off:
		l.Text = "none (no TLS)"
	case unknown:
		l.Text = unknown
	default:
		l.Text = c.Node + " " + expiry(c.Expires, now)
		l.Warn = c.Expires.Sub(now) < certs.ExpiryWarning
		if !c.CAExpires.IsZero() {
			l.Text += "; the CA " + expiry(c.CAExpires, now)
			l.Warn = l.Warn || c.CAExpires.Sub(now) < certs.ExpiryWarning
		}
		if len(c.Unknown) > 0 {
			l.Text += "; unknown on " + names(c.Unknown)
		}
	}
	return l
}

func expiry(at, now time.Time) string {
	if !at.After(now) {
		return "expired on " + at.Format(time.DateOnly)
	}
	return "expires in " + rounded(at.Sub(now))
}

// rounded rounds a duration down to the largest unit that leaves at least two.
func rounded(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d s", d/time.Second)
}

// unmetLines reports the stores whose spaces setting disagrees with the cluster.
func unmetLines(s *Set) (lines []Line) {
	stores := map[string][]string{}
	for _, n := range s.GetStores() {
		if unmet := n.Report.GetSpaceUnmet(); unmet != "" {
			stores[unmet] = append(stores[unmet], n.Id)
		}
	}
	for _, unmet := range slices.Sorted(maps.Keys(stores)) {
		lines = append(lines, Line{Label: labelUnmet, Text: "on " + names(stores[unmet]) + ", space " + unmet, Warn: true})
	}
	return lines
}
