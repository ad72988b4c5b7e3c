package unheeded_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/keelstate/keelstate/cmd/internal/unheeded"
)

func TestOnlyOverriddenFlagsAreNamed(t *testing.T) {
	for line, want := range map[string]int{
		"get --key a --key b --key c": 1, "-k a x --key=b": 1, "--key a --key b --yes --yes=false": 2,
		"--key a --key a": 0, "--list a --list b": 0, "--yes --yes": 0, "--key a -- --key b": 0, "--key --key": 0,
	} {
		flags, args := pflag.NewFlagSet("", pflag.ContinueOnError), strings.Fields(line)
		flags.StringP("key", "k", "", "")
		flags.Bool("yes", false, "")
		list := flags.StringSlice("list", nil, "")
		if err := flags.Parse(args); err != nil {
			t.Fatal(err)
		}
		before := slices.Clone(*list)
		if got := unheeded.Flags(flags, args); len(got) != want || !slices.Equal(*list, before) {
			t.Errorf("%s: %q, and the list is %q", line, got, *list)
		}
	}
}

func TestOnlyMisspeltVariablesAreNamed(t *testing.T) {
	known := []string{"KEELSTATE_ZONE", "KEELSTATE_CERTS_DIR"}
	for environ, want := range map[string]bool{
		"KEELSTATE_CERT_DIR=x": true, "keelstate_certs_dir=x": true, "KEELSTATE_CERTS-DIR=x": true,
		"KEELSTATE_CERTSDIR=x": true, "KEELSTATE_CRETS_DIR=x": true, "KEELSTAT_CERTS_DIR=x": true,
		"KEELSTATE_CERTS_DIR=x": false, "KEELSTATE_CERT_DIR=x KEELSTATE_CERTS_DIR=y": false,
		"KEELSTATE_PORT=x KEELSTATE_SERVICE_HOST=y PATH=z =": false,
	} {
		got := strings.Join(unheeded.Variables(strings.Fields(environ), known), "\n")
		if want != (got != "") || want && !strings.HasSuffix(got, "KEELSTATE_CERTS_DIR?") {
			t.Errorf("%s: %q", environ, got)
		}
	}
}
