// Package unheeded finds what was given to a program and has no effect: a flag that a later one
// overrides, and a misspelt environment variable. Scripts may rely on both being accepted, so
// the programs warn of them and continue.
package unheeded

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Flags describes each flag that takes one value and has several different ones in args, which
// flags has parsed.
func Flags(flags *pflag.FlagSet, args []string) (warnings []string) {
	again := pflag.NewFlagSet("", pflag.ContinueOnError)
	again.AddFlagSet(flags)
	first, warned := map[string]string{}, map[string]bool{}
	// It sets nothing, and cannot fail where the first parsing has not.
	_ = again.ParseAll(args, func(f *pflag.Flag, value string) error {
		_, collects := f.Value.(pflag.SliceValue)
		if earlier, seen := first[f.Name]; !seen {
			first[f.Name] = value
		} else if !collects && earlier != value && !warned[f.Name] {
			warned[f.Name] = true
			warnings = append(warnings, fmt.Sprintf("--%s is given more than once, and only the last counts", f.Name))
		}
		return nil
	})
	return warnings
}

// Variables describes each variable of environ that is not among the known ones but resembles one
// that is not set.
func Variables(environ, known []string) (warnings []string) {
	var set []string
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		set = append(set, name)
	}
	slices.Sort(set)
	for _, name := range set {
		if slices.Contains(known, name) {
			continue
		}
		i := slices.IndexFunc(known, func(k string) bool { return oneEditApart(letters(name), letters(k)) })
		if i >= 0 && !slices.Contains(set, known[i]) {
			warnings = append(warnings,
				fmt.Sprintf("the environment variable %s is ignored; did you mean %s?", name, known[i]))
		}
	}
	return warnings
}

var separators = strings.NewReplacer("_", "", "-", "", ".", "", " ", "")

func letters(name string) string { return separators.Replace(strings.ToUpper(name)) }

// oneEditApart allows one letter that is missing, added, changed or swapped with the next.
func oneEditApart(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 1 && len(b) <= 1 || len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
}
