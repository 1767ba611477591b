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
	return configurationIntro + settings("seqsvr run", new(config.Combined).Declare) +
		settings("allocsvr", new(config.AllocSvr).Declare) + settings("storesvr", new(config.StoreSvr).Declare)
}

func settings(server string, declare func(*pflag.FlagSet)) string {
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
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", strings.ReplaceAll(f.Name, "-", "_"), kind, value, cell(f.Usage))
	})
	return b.String()
}
