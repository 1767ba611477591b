package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestDataOrBackupDirectoryOnTmpfsCausesWarning(t *testing.T) {
	const memory, other = "/dev/shm/not/created/yet", "/proc/not/created/yet"
	for _, tc := range []struct{ data, backups, want string }{
		{memory, other, "data: " + memory + " is on an in-memory file system"},
		{other, memory, "backup_dir: " + memory + " is on an in-memory file system"},
		{other, "", ""},
	} {
		env := map[string]string{"SEQ_NODE": "n1", "SEQ_DATA": tc.data, "SEQ_BACKUP_DIR": tc.backups}
		for _, c := range []interface {
			Declare(*pflag.FlagSet)
			Check(*Keys) error
			Preflight(*Keys) error
		}{&StoreSvr{}, &Combined{}} {
			k := NewKeys(pflag.NewFlagSet("", pflag.ContinueOnError), c.Declare)
			if err := k.Load("", func(name string) (string, bool) { return env[name], env[name] != "" }); err != nil {
				t.Fatal(err)
			}
			if err := c.Check(k); err != nil {
				t.Fatalf("%T: %v", c, err)
			}
			_ = c.Preflight(k) // The other directory is not writable.
			warnings := slices.DeleteFunc(k.Warnings(nil), func(w error) bool { return !strings.Contains(w.Error(), "in-memory") })
			if tc.want == "" && len(warnings) > 0 || tc.want != "" && (len(warnings) != 1 || !strings.Contains(fmt.Sprint(warnings), tc.want)) {
				t.Errorf("%T: warnings %v, want %q", c, warnings, tc.want)
			}
		}
	}
}
