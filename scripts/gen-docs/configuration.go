package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/node/config"
)

const configurationIntro = "# Configuration\n\n" +
	"Each setting is a flag (`--lease-ttl`), an environment variable (`SEQ_LEASE_TTL`) and a key in the YAML file given with " +
	"`--config` (`lease_ttl`), in that order of precedence. Secrets are not accepted as flags. " +
	"Durations look like `300ms` or `2s`; lists are YAML sequences or comma-separated.\n\n" +
	"`--check-config` validates the settings, loads the certificates, tests the directories and prints each value with its source. Unknown keys in the file are errors, " +
	"and environment variables that resemble a setting cause a warning. See [deployment](../operate/deployment.md) for sample files.\n"

func configurationPage() string {
	combined := settings("seqsvr run", new(config.Combined).Declare, "")
	return configurationIntro + combined +
		settings("allocsvr", new(config.AllocSvr).Declare, combined) + settings("storesvr", new(config.StoreSvr).Declare, combined)
}

// settings returns a server's section. It only names the settings whose rows are in the section of seqsvr run.
func settings(server string, declare func(*pflag.FlagSet), combined string) string {
	var shared []string
	var b strings.Builder
	fmt.Fprintf(&b, "\n## %s\n\n| Setting | Type | Default | Description |\n|---|---|---|---|\n", server)
	fs := pflag.NewFlagSet(server, pflag.ContinueOnError)
	declare(fs)
	fs.VisitAll(func(f *pflag.Flag) {
		kind, value := f.Value.Type(), f.DefValue
		if list, ok := f.Value.(pflag.SliceValue); ok {
			kind, value = "list", strings.Join(list.GetSlice(), ",")
		}
		if value != "" {
			value = "`" + value + "`"
		}
		name := "`" + strings.ReplaceAll(f.Name, "-", "_") + "`"
		row := fmt.Sprintf("| %s | %s | %s | %s |\n", name, kind, value, cell(f.Usage))
		if strings.Contains(combined, row) {
			shared = append(shared, name)
		} else {
			b.WriteString(row)
		}
	})
	if len(shared) > 0 {
		fmt.Fprintf(&b, "\nIt also has these settings of [seqsvr run](#seqsvr-run): %s.\n", strings.Join(shared, ", "))
	}
	return b.String()
}
