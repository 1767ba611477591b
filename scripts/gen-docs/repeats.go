package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/node/config"
)

// Each help text stands alone, so together they repeat a lot. This file leaves that out of the page.

var (
	flagLine      = regexp.MustCompile(`(?m)^ +(?:-\w, )?(--[\w-]+)\S*(?: \S+)?  +(.*)\n`)
	examplesBlock = regexp.MustCompile(`(?m)^Examples:\n(  .*\n)+\n?`)
	commandList   = regexp.MustCompile(`(?m)^Available Commands:\n.*\n?\n?`)
	jsonOutput    = regexp.MustCompile(` (--output|-o) json`)
	flagDefault   = regexp.MustCompile(` \(default "?([^:"]*)"?\)$`)
)

// flagIndex maps the name and description of each flag to the command that first had it.
type flagIndex map[[2]string]string

// cutRepeated replaces the flags that an earlier command has described alike by a reference to that command.
func (index flagIndex) cutRepeated(title, help string) (rest, references string) {
	var commands []string
	shared := map[string][]string{}
	rest = flagLine.ReplaceAllStringFunc(help, func(line string) string {
		m := flagLine.FindStringSubmatch(line)
		name, description := m[1], m[2]
		first, repeated := index[[2]string{name, description}]
		if title != serverCommand && isSetting(name, description) {
			first, repeated = serverCommand, true
		}
		if !repeated {
			index[[2]string{name, description}] = title
		}
		const referenceWords = 6 // A shorter description is quicker to read again than to look up.
		if !repeated || len(strings.Fields(description)) < referenceWords {
			return line
		}
		if shared[first] == nil {
			commands = append(commands, first)
		}
		shared[first] = append(shared[first], "`"+name+"`")
		return ""
	})
	for _, command := range commands {
		anchor := strings.ReplaceAll(command, " ", "-")
		references += fmt.Sprintf("\nAs for [%s](#%s): %s.\n", command, anchor, strings.Join(shared[command], ", "))
	}
	return rest, references
}

// isSetting reports whether the configuration page has the flag, with the same description and default.
func isSetting(name, description string) bool {
	settings := pflag.NewFlagSet(serverCommand, pflag.ContinueOnError)
	new(config.Combined).Declare(settings)
	setting := settings.Lookup(strings.TrimPrefix(name, "--"))
	if setting == nil {
		return false
	}
	if m := flagDefault.FindStringSubmatch(description); m != nil && m[1] == setting.DefValue {
		description = strings.TrimSuffix(description, m[0])
	}
	return description == setting.Usage
}

// cutExamples drops the examples that repeat the heading or an earlier example, apart from the output format.
// It also drops a group's examples and list of its subcommands, whose own sections follow.
func cutExamples(title, help string, subcommands []string) string {
	help = commandList.ReplaceAllString(help, "")
	return examplesBlock.ReplaceAllStringFunc(help, func(block string) string {
		seen, kept := []string{title}, ""
		for _, line := range strings.Split(strings.TrimSpace(block), "\n")[1:] {
			plain := strings.TrimSpace(jsonOutput.ReplaceAllString(line, ""))
			isSubcommand := func(word string) bool { return slices.Contains(subcommands, word) }
			if !slices.Contains(seen, plain) && !slices.ContainsFunc(strings.Fields(plain), isSubcommand) {
				seen, kept = append(seen, plain), kept+line+"\n"
			}
		}
		if kept == "" {
			return ""
		}
		return "Examples:\n" + kept + "\n"
	})
}

// explainedIn names the section of the manual that has everything that a command's help says after its
// first paragraph.
var explainedIn = map[string]string{
	"seqctl certs renew":     "[Renew certificates](../operate/security.md#renew-certificates)",
	"seqctl certs rotate-ca": "[Rotate the CA](../operate/security.md#rotate-the-ca)",
	"seqctl cutover":         "[Live cutover](../use/replace-redis.md#live-cutover)",
	"seqctl cutover start":   "[Live cutover](../use/replace-redis.md#live-cutover)",
	"seqctl reopen":          "[Recovery](../operate/recovery.md#stores-were-started-from-stale-data)",
	"seqctl restore":         "[Backups](../operate/backups.md#back-up-and-merge)",
	"seqctl set move":        "[Scaling](../operate/scaling.md#migrate-keys-between-sets)",
	"seqctl user add":        "[`--env`](../use/languages.md#connect-to-a-cluster)",
	"seqctl user rotate":     "[Rotate a token](../operate/security.md#rotate-a-token)",
	"seqctl space set": "[switches](../start/concepts.md#switch-a-space), " +
		"[jumps](../operate/scaling.md#limit-jumps) and [workers](../use/ids.md#several-clusters)",
	"storesvr recover": "[Recovery](../operate/recovery.md#with-separate-tiers). It takes the settings of `storesvr`",
	"seqsvr recover":   "[Recovery](../operate/recovery.md#recover-lost-data). It takes the settings of `seqsvr run`",
}

// cutExplanation replaces the paragraphs that the manual has too by a reference.
func cutExplanation(title, help string) (rest, reference string) {
	if explainedIn[title] == "" {
		return help, ""
	}
	intro, usage, _ := strings.Cut(help, "\n\nUsage:\n")
	summary, _, _ := strings.Cut(intro, "\n\n")
	return summary + "\n\nUsage:\n" + usage, "\nSee " + explainedIn[title] + ".\n"
}
