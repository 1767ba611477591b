package health

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestManySetsAreSummedUpByTheirDifferencesAndWorstCases(t *testing.T) {
	now := time.Now()
	var all []Named
	for i := 1; i <= 10; i++ {
		node, version, age, left := fmt.Sprint("n", i), "1.0", time.Minute, 300*24*time.Hour
		switch i {
		case 3:
			version = "0.9"
		case 4:
			age = 5 * time.Hour
		case 7:
			left = 50 * time.Hour
		}
		f := Facts{
			Backups:      Backups{State: on, Node: node, AgeMS: uint64(age.Milliseconds())},
			Certificates: Certificates{State: on, Node: node, Expires: now.Add(left)},
		}
		f.Summary = []Line{
			versionsLine([]Version{{Version: version}}), exactLine([]string{"chat"}),
			backupLine(f.Backups), certificateLine(f.Certificates, now),
		}
		all = append(all, Named{fmt.Sprint("s", i), f})
	}
	want := []Line{
		{Label: "versions", Text: "1.0 (in s1, s2, s4, and 6 more)"},
		{Label: "versions", Text: "0.9 (in s3)"},
		{Label: "exact spaces", Text: "chat"},
		{Label: "newest backup", Text: "5 h old, on n4 (worst case: Set s4)"},
		{Label: "certificates", Text: "n7 expires in 2 days (worst case: Set s7)", Warn: true},
	}
	if got := Common(all); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}
