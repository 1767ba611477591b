package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/node/config"
)

const cliIntro = "# Command-line reference\n\n" +
	"The help text of [seqctl](#seqctl), [seqsvr](#seqsvr), [seqbench](#seqbench) and [seqchaos](#seqchaos). " +
	"Global flags and `--help` are listed once, with the parent command. " +
	"A flag that is shown without a value also accepts `=true` and `=false`. " +
	"For the settings of `seqsvr run`, `allocsvr` and `storesvr`, see [configuration](configuration.md).\n"

// cliPage builds the binaries into dir, unless SEQSVR_BIN has them, and runs them to collect their
// help texts. Their commands are defined in main packages, which cannot be imported.
func cliPage(ctx context.Context, dir string) (string, error) {
	binaries := []string{"seqctl", "seqsvr", "seqbench", "seqchaos"}
	if built := os.Getenv("SEQSVR_BIN"); built != "" {
		dir = built
	} else if err := cluster.BuildPrograms(ctx, dir, binaries...); err != nil {
		return "", err
	}
	var b strings.Builder
	b.WriteString(cliIntro)
	flags := flagIndex{}
	for _, name := range binaries {
		if err := writeHelp(ctx, &b, flags, dir, []string{name}); err != nil {
			return "", err
		}
	}
	return b.String(), nil
}

// helpFlag matches the line of --help, which the page lists only once per binary.
var helpFlag = regexp.MustCompile(`(?m)^  -h, --help.*\n`)

func writeHelp(ctx context.Context, b *strings.Builder, flags flagIndex, dir string, command []string) error {
	title := strings.Join(command, " ")
	cmd := exec.CommandContext(ctx, filepath.Join(dir, command[0]), slices.Concat(command[1:], []string{"--help"})...)
	cmd.Env = []string{} // variables such as SEQ_SERVER would change the printed defaults
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s --help: %w: %s", title, err, out)
	}
	help, _, _ := strings.Cut(string(out), "\nGlobal Flags:\n")
	if len(command) > 1 {
		help = strings.TrimSuffix(helpFlag.ReplaceAllString(help, ""), "\nFlags:\n")
	}
	if title == serverCommand {
		help = cutSettings(help)
	}
	help, explanation := cutExplanation(title, help)
	help, commands := cutSubcommands(help)
	// A usage without arguments only repeats the heading.
	help = regexp.MustCompile(`Usage:\n(  `+title+` \[(flags|command)\]\n)+\n`).ReplaceAllString(help, "")
	help = strings.ReplaceAll(help, " [flags]\n", "\n")
	help, references := flags.cutRepeated(title, cutExamples(title, help, commands))
	help = cutBoolValues(strings.TrimSuffix(help, "Flags:\n"))
	fmt.Fprintf(b, "\n#%s %s\n\n```text\n%s\n```\n", strings.Repeat("#", len(command)), title, strings.TrimSpace(help))
	b.WriteString(references + explanation)
	if title == serverCommand {
		b.WriteString("\nEach [setting](configuration.md#seqsvr-run) is a flag too.\n")
	}
	for _, sub := range commands {
		if err := writeHelp(ctx, b, flags, dir, slices.Concat(command, []string{sub})); err != nil {
			return err
		}
	}
	return nil
}

// flagColumn matches a flag with its value, and the padding before its description.
var flagColumn = regexp.MustCompile(`(?m)^ +(?:-\w, )?--\S+(?: \S+)?  +`)

// cutBoolValues removes the optional value from each Boolean flag, and aligns the descriptions again.
func cutBoolValues(help string) string {
	intro, flags, found := strings.Cut(help, "Flags:\n")
	if !found {
		return help
	}
	trim := func(column string) string { return strings.TrimSuffix(strings.TrimRight(column, " "), "[=true|false]") }
	width := 0
	for _, column := range flagColumn.FindAllString(flags, -1) {
		width = max(width, len(trim(column)))
	}
	return intro + "Flags:\n" + flagColumn.ReplaceAllStringFunc(flags, func(column string) string {
		return fmt.Sprintf("%-*s   ", width, trim(column))
	})
}

// serverCommand is the command whose settings the configuration page describes.
const serverCommand = "seqsvr run"

// cutSettings removes the flags that are settings from the help text of serverCommand.
func cutSettings(help string) string {
	settings := pflag.NewFlagSet(serverCommand, pflag.ContinueOnError)
	new(config.Combined).Declare(settings)
	settings.VisitAll(func(f *pflag.Flag) {
		help = regexp.MustCompile(`(?m)^ +--`+f.Name+`[ \[].*\n`).ReplaceAllString(help, "")
	})
	return help
}

// cutSubcommands returns the commands that a help text lists, except Cobra's own. It reduces the lists
// to names, because each command's own section repeats its summary.
func cutSubcommands(help string) (rest string, names []string) {
	intro, help, _ := strings.Cut("\n"+help, "\nUsage:\n")
	var sections []string
	for section := range strings.SplitSeq(help, "\n\n") {
		if strings.HasPrefix(section, `Use "`) {
			continue
		}
		// Commands are listed under "Available Commands:", or under the titles of their groups.
		title, list, titled := strings.Cut(section, ":\n")
		if titled && !strings.HasPrefix(title, " ") && !slices.Contains([]string{"Aliases", "Examples", "Flags"}, title) {
			var listed []string
			for line := range strings.Lines(list) {
				name, _, _ := strings.Cut(strings.TrimSpace(line), " ")
				listed = append(listed, name)
			}
			section = title + ":\n  " + strings.Join(listed, ", ")
			names = append(names, listed...)
		}
		sections = append(sections, section)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "help" || name == "completion" })
	slices.Sort(names)
	return intro + "\nUsage:\n" + strings.Join(sections, "\n\n"), names
}
