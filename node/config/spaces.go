package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/allocsvr"
)

// parseSpaceSettings parses NAME:KEY=VALUE[:KEY=VALUE…]. Keys that a space does not set keep the
// node's values.
func (c *AllocSvr) parseSpaceSettings() (map[string]allocsvr.SpaceConfig, error) {
	all := map[string]allocsvr.SpaceConfig{}
	for _, text := range c.spaceSettingTexts {
		parts := strings.Split(text, ":")
		if len(parts) < 2 {
			return nil, fmt.Errorf("%q: want NAME:KEY=VALUE[:KEY=VALUE…]", text)
		}
		if err := name(parts[0]); err != nil {
			return nil, fmt.Errorf("%q: the name: %w", text, err)
		}
		if _, twice := all[parts[0]]; twice {
			return nil, fmt.Errorf("%q: space %q is listed before it: each name once", text, parts[0])
		}
		sp, err := c.spaceSettings(parts[1:])
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		all[parts[0]] = sp
	}
	return all, nil
}

func (c *AllocSvr) spaceSettings(settings []string) (sp allocsvr.SpaceConfig, err error) {
	steps, requests := c.Steps, c.Requests
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	steps.Declare(fs)
	requests.declare(fs)
	resident := fs.Bool("resident", false, "")
	steps, requests = c.Steps, c.Requests // declaring the flags reset both to their defaults
	changed := map[string]bool{}
	for _, s := range settings {
		key, value, ok := strings.Cut(s, "=")
		f := fs.Lookup(flagOf(key))
		switch {
		case !ok:
			return sp, fmt.Errorf("%q: want KEY=VALUE", s)
		case f == nil || strings.Contains(key, "-"):
			return sp, fmt.Errorf("%q is not a per-space setting: want step_policy, step, step_min, step_max, step_target, request_window, request_entries_max or resident", key)
		case changed[key]:
			return sp, fmt.Errorf("%s is given twice", key)
		}
		if err := f.Value.Set(value); err != nil {
			return sp, fmt.Errorf("%s: %q is not a valid %s", key, value, f.Value.Type())
		}
		changed[key] = true
	}
	problem := func(key, format string, a ...any) error { return fmt.Errorf("%s: %s", key, fmt.Sprintf(format, a...)) }
	if problems := append(steps.Check(problem), requests.check(problem)...); len(problems) > 0 {
		return sp, problems[0]
	}
	adapts := changed["step_min"] || changed["step_max"] || changed["step_target"]
	if steps.Policy == policyAuto {
		// Infer the policy from the settings that were given for this space.
		switch {
		case changed["step"]:
			steps.Policy = policyFixed
		case adapts:
			steps.Policy = policyAdaptive
		}
	}
	switch {
	case adapts && steps.Policy == policyFixed:
		return sp, errors.New("step_min, step_max and step_target require step_policy=adaptive, but this space has fixed steps")
	case changed["step"] && steps.Policy == policyAdaptive:
		return sp, errors.New("step requires step_policy=fixed, but this space has adaptive steps")
	case steps.Policy != policyAuto:
		sp.Steps, _ = steps.Rules()
	}
	if changed["resident"] {
		sp.Resident = resident
	}
	if changed["request_window"] {
		sp.Window = requests.Window
	}
	if changed["request_entries_max"] {
		sp.WindowEntriesMax = requests.EntriesMax
	}
	return sp, nil
}
