package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/node/config"
)

const configurationIntro = "# Configuration\n\n" +
	"Each setting is a flag (`--lease-ttl`), an environment variable (`SEQ_LEASE_TTL`) and a key in the YAML file given with " +
	"`--config` (`lease_ttl`), in that order of precedence. Secrets are not accepted as flags. " +
	"Durations look like `300ms` or `2s`; lists are YAML sequences or comma-separated.\n\n" +
	"`--check-config` validates the settings, loads the certificates, tests the directories and prints each value with its source. Unknown keys in the file are errors, " +
	"and environment variables that resemble a setting cause a warning. [`seqsvr init`](../operate/deployment.md#bootstrap-a-cluster) writes the files of a cluster.\n"

const tableHeader = "| Setting | Type | Default | Description |\n|---|---|---|---|\n"

// usualSettings are the settings of seqsvr run that the page lists first, in this order.
var usualSettings = []string{
	"data", "node", "peers", "join", "advertise-host", "listen", "http", "redis", "spaces",
	"tls-dir", "initial-admin", "insecure", "backup-dir", "backup-url", "arena-max-mb", "store-memory-mb",
}

func configurationPage() string {
	combined := combinedSettings()
	return configurationIntro + combined +
		tierSettings("allocsvr", new(config.AllocSvr).Declare, combined) + tierSettings("storesvr", new(config.StoreSvr).Declare, combined)
}

// combinedSettings returns the section of seqsvr run.
func combinedSettings() string {
	fs := pflag.NewFlagSet(serverCommand, pflag.ContinueOnError)
	new(config.Combined).Declare(fs)
	var b strings.Builder
	fmt.Fprintf(&b, "\n## %s\n\n### Usual settings\n\n%s", serverCommand, tableHeader)
	for _, name := range usualSettings {
		b.WriteString(settingRow(fs.Lookup(name)))
	}
	fmt.Fprintf(&b, "\n### Other settings\n\n%s", tableHeader)
	fs.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(usualSettings, f.Name) {
			b.WriteString(settingRow(f))
		}
	})
	return b.String()
}

// tierSettings returns a tier's section. It only names the settings whose rows are in the section of seqsvr run.
func tierSettings(server string, declare func(*pflag.FlagSet), combined string) string {
	var shared []string
	var b strings.Builder
	fmt.Fprintf(&b, "\n## %s\n\n%s", server, tableHeader)
	fs := pflag.NewFlagSet(server, pflag.ContinueOnError)
	declare(fs)
	fs.VisitAll(func(f *pflag.Flag) {
		if row := settingRow(f); strings.Contains(combined, row) {
			shared = append(shared, settingName(f))
		} else {
			b.WriteString(row)
		}
	})
	if len(shared) > 0 {
		fmt.Fprintf(&b, "\nIt also has these settings of [seqsvr run](#seqsvr-run): %s.\n", strings.Join(shared, ", "))
	}
	return b.String()
}

func settingName(f *pflag.Flag) string { return "`" + strings.ReplaceAll(f.Name, "-", "_") + "`" }

func settingRow(f *pflag.Flag) string {
	kind, value := f.Value.Type(), f.DefValue
	if list, ok := f.Value.(pflag.SliceValue); ok {
		kind, value = "list", strings.Join(list.GetSlice(), ",")
	}
	if value != "" {
		value = "`" + value + "`"
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", settingName(f), kind, value, cell(f.Usage))
}
