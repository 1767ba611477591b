package health

import (
	"cmp"
	"math"
	"slices"

	"github.com/seqsvr/seqsvr/internal/brief"
)

// Named holds the facts of one Set among several.
type Named struct {
	Set string
	Facts
}

// worstFirst ranks the Sets for the facts that differ in every Set, such as an age. Of these, only the Set that needs
// attention first is worth a line.
var worstFirst = map[string]func(x, y Named) int{
	labelBackup: func(x, y Named) int { return cmp.Compare(backupAge(y.Backups), backupAge(x.Backups)) },
	labelUpload: func(x, y Named) int {
		return cmp.Compare(cmp.Or(y.Backups.UploadAgeMS, never), cmp.Or(x.Backups.UploadAgeMS, never))
	},
	labelCertificates: func(x, y Named) int { return cmp.Compare(firstExpiry(x.Certificates), firstExpiry(y.Certificates)) },
}

// never is the age of a backup that does not exist.
const never = math.MaxUint64

func backupAge(b Backups) uint64 {
	if b.Node == "" {
		return never
	}
	return b.AgeMS
}

// firstExpiry returns a time in Unix seconds. A Set without known certificates comes last.
func firstExpiry(c Certificates) int64 {
	switch {
	case c.Expires.IsZero():
		return math.MaxInt64
	case c.CAExpires.IsZero():
		return c.Expires.Unix()
	}
	return min(c.Expires.Unix(), c.CAExpires.Unix())
}

// Common sums up the summaries of many Sets. It leaves out the failures that each Set tolerates and its stored keys,
// which belong in a table.
func Common(all []Named) (lines []Line) {
	for _, label := range []string{labelVersions, labelExact, labelBackup, labelUpload, labelCertificates, labelUnmet} {
		order := worstFirst[label]
		if order == nil {
			lines = append(lines, distinctLines(all, label)...)
			continue
		}
		having := slices.DeleteFunc(slices.Clone(all), func(s Named) bool { return len(linesOf(s, label)) == 0 })
		if len(having) == 0 {
			continue
		}
		worst := slices.MinFunc(having, order)
		line := linesOf(worst, label)[0]
		if slices.ContainsFunc(all, func(s Named) bool { return !slices.Contains(s.Summary, line) }) {
			line.Text += " (worst case: Set " + worst.Set + ")"
		}
		lines = append(lines, line)
	}
	return lines
}

func linesOf(s Named, label string) []Line {
	return slices.DeleteFunc(slices.Clone(s.Summary), func(l Line) bool { return l.Label != label })
}

// distinctLines returns the first few different lines with a label. A line that not all Sets have names its Sets.
func distinctLines(all []Named, label string) (lines []Line) {
	setsOf := map[Line][]string{}
	for _, s := range all {
		for _, line := range linesOf(s, label) {
			if setsOf[line] == nil {
				lines = append(lines, line)
			}
			setsOf[line] = append(setsOf[line], s.Set)
		}
	}
	for i, line := range lines {
		if len(setsOf[line]) < len(all) {
			lines[i].Text += " (in " + brief.List(setsOf[line]) + ")"
		}
	}
	if len(lines) > brief.Few {
		lines = append(lines[:brief.Few-1], Line{Label: label, Text: "further Sets differ", Warn: lines[brief.Few-1].Warn})
	}
	return lines
}
