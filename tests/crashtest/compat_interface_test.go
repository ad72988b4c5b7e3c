package crashtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/compat"
)

func TestCompatFlags(t *testing.T) {
	t.Parallel()
	facts := flagFacts(t, current)
	compat.EachReleased(t, func(t *testing.T, b compat.Baseline) { b.Check(t, "flags.txt", facts) })
}

func TestCompatOutput(t *testing.T) {
	t.Parallel()
	compat.EachReleased(t, func(t *testing.T, b compat.Baseline) {
		t.Parallel()
		checkOutput(t, b, current, current)
	})
}

var (
	helpCommands = regexp.MustCompile(`(?s)\nAvailable Commands:\n(.*?)\n\n`)
	helpAliases  = regexp.MustCompile(`\nAliases:\n +(.*)`)
	// Both have the groups shorthand, name, type and description.
	helpCobraFlag = regexp.MustCompile(`(?m)^  (?:(-\w),|   ) (--[\w-]+)(?:\[=true\|false\])?( \S+)?  +(.*)`)
	helpGoFlag    = regexp.MustCompile(`(?m)^  ()(-[\w-]+)( \w+)?\n +\t(.*)`)
	helpDefault   = regexp.MustCompile(`\(default [^()]*\)$`)
)

func flagFacts(t *testing.T, r release) (facts []string) {
	for _, program := range []string{"node", "keelctl", "jepsen", "flights"} {
		facts = append(facts, helpFacts(t, r, program)...)
		facts = append(facts, fmt.Sprintf("%s with an unknown flag: exit %d", program, r.run(t, program, "--no-such-flag").code))
	}
	return facts
}

// helpFacts lists the aliases, flags and defaults of a command and its subcommands.
func helpFacts(t *testing.T, r release, command ...string) []string {
	result := r.run(t, command[0], slices.Concat(command[1:], []string{"--help"})...)
	help, name := result.stdout+result.stderr, strings.Join(command, " ")
	facts := []string{name}
	for _, m := range slices.Concat(helpCobraFlag.FindAllStringSubmatch(help, -1), helpGoFlag.FindAllStringSubmatch(help, -1)) {
		flag := name + " " + m[2] + m[3]
		facts = append(facts, flag, strings.TrimSpace(flag+" "+m[1]), strings.TrimSpace(flag+" "+helpDefault.FindString(m[4])))
	}
	if m := helpAliases.FindStringSubmatch(help); m != nil {
		for alias := range strings.SplitSeq(m[1], ", ") {
			facts = append(facts, name+" alias "+alias)
		}
	}
	if m := helpCommands.FindStringSubmatch(help); m != nil {
		for line := range strings.Lines(m[1]) {
			facts = append(facts, helpFacts(t, r, slices.Concat(command, strings.Fields(line)[:1])...)...)
		}
	}
	return facts
}

// checkOutput compares exit codes, JSON keys and HTTP routes with the baseline's.
func checkOutput(t *testing.T, b compat.Baseline, server, tools release) {
	session, err := os.ReadFile(b.Path("session.txt"))
	noError(t, err)
	o := singleNode(t, server, tools, "rocks")
	o.args = append(o.args, "--pprof", "--fault-injection")
	o.start(0)
	var facts []string
	for line := range strings.Lines(string(session)) {
		if command := strings.TrimSpace(line); command == "$JOB" {
			o.writeJob(1) // keelctl cannot write marks and positions
		} else if !strings.HasPrefix(command, "#") {
			facts = append(facts, o.commandFacts(command)...)
		}
	}
	o.healthy()
	facts = append(facts, routeFacts(t, o.n[0].HTTP)...)
	o.kill(0)
	facts = append(facts, o.commandFacts("state list --timeout 200ms")...)
	b.Check(t, "output.txt", facts)
}

func (o operator) commandFacts(command string) []string {
	r := o.try("--quiet " + strings.NewReplacer("$RAFT", o.n[0].Raft, "$DIR", o.root()).Replace(command))
	facts := []string{fmt.Sprintf("%s: exit %d", command, r.code)}
	text := r.stdout
	if r.code != 0 {
		text = r.stderr
		o.t.Logf("%s: %s", command, text)
	}
	// Only watch prints more than one value.
	values := json.NewDecoder(strings.NewReader(text))
	for more := true; more; more = strings.HasPrefix(command, "watch ") && values.More() {
		var value any
		if err := values.Decode(&value); err != nil {
			o.t.Fatalf("keelctl %s printed no JSON: %v\n%s", command, err, text)
		}
		facts = append(facts, jsonFacts(command+": ", value)...)
	}
	if rest := strings.TrimSpace(text[values.InputOffset():]); rest != "" {
		o.t.Fatalf("keelctl %s printed %q after its JSON", command, rest)
	}
	return facts
}

// jsonFacts lists each key and its type, and the values that programs switch on.
func jsonFacts(path string, value any) (facts []string) {
	switch v := value.(type) {
	case nil:
	case map[string]any:
		for key, child := range v {
			facts = append(facts, path+"."+key)
			if slices.Contains([]string{"apiVersion", "kind", "code", "outcome"}, key) {
				facts = append(facts, fmt.Sprintf("%s.%s = %v", path, key, child))
			} else {
				facts = append(facts, jsonFacts(path+"."+key, child)...)
			}
		}
	case []any:
		for _, child := range v {
			facts = append(facts, jsonFacts(path+"[]", child)...)
		}
	default:
		facts = append(facts, fmt.Sprintf("%s is %T", path, v))
	}
	return facts
}

func routeFacts(t *testing.T, addr string) (facts []string) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	for _, route := range []string{
		"/livez", "/readyz", "/metrics", "/debug/fault/clock", "/debug/pprof/", "/debug/pprof/cmdline",
		"/debug/pprof/symbol", "/debug/pprof/profile?seconds=1", "/debug/pprof/trace?seconds=0.01",
	} {
		resp, err := client.Get("http://" + addr + route)
		noError(t, err)
		noError(t, resp.Body.Close())
		media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
		facts = append(facts, fmt.Sprintf("GET %s: %d %s", route, resp.StatusCode, media))
	}
	return facts
}
