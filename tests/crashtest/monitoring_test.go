package crashtest

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const monitoringDir = "../../deploy/monitoring/"

// prometheusTool returns the path of prometheus or promtool, and fetches them if necessary.
func prometheusTool(t *testing.T, name string) string {
	t.Helper()
	if out, err := exec.Command("../../build/prometheus.sh").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return "../../.deps/bin/" + name
}

// readMonitoring decodes a YAML or JSON file and returns its text.
func readMonitoring(t *testing.T, name string, out any) string {
	t.Helper()
	raw, err := os.ReadFile(monitoringDir + name)
	noError(t, err)
	noError(t, yaml.Unmarshal(raw, out))
	return string(raw)
}

type alertRules struct {
	Groups []struct {
		Rules []struct {
			Alert       string
			Annotations map[string]string
		}
	}
}

func TestAlertsPassPromtool(t *testing.T) {
	for verb, file := range map[string]string{"check": "alerts.yml", "test": "alerts_test.yml"} {
		readMonitoring(t, file, &object{}) // so that the test cache sees a change
		if out, err := exec.Command(prometheusTool(t, "promtool"), verb, "rules", monitoringDir+file).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", verb, err, out)
		}
	}
}

func TestAlertsHaveTestsAndRunbooks(t *testing.T) {
	manual, err := os.ReadFile("../../docs/operations.md")
	noError(t, err)
	sections := map[string]string{}
	for section := range strings.SplitSeq(string(manual), "\n## ") {
		title, text, _ := strings.Cut(section, "\n")
		sections[strings.ReplaceAll(strings.ToLower(title), " ", "-")] = text
	}
	var file struct {
		Tests []struct {
			Cases []struct {
				Alertname string
				Firing    []any `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	readMonitoring(t, "alerts_test.yml", &file)
	tested := map[bool]map[string]bool{true: {}, false: {}}
	for _, test := range file.Tests {
		for _, c := range test.Cases {
			tested[len(c.Firing) > 0][c.Alertname] = true
		}
	}
	var alerts alertRules
	readMonitoring(t, "alerts.yml", &alerts)
	for _, g := range alerts.Groups {
		for _, r := range g.Rules {
			if !tested[true][r.Alert] || !tested[false][r.Alert] {
				t.Errorf("%s needs a test in which it fires and one in which it does not", r.Alert)
			}
			_, anchor, _ := strings.Cut(r.Annotations["runbook_url"], "/docs/operations.md#")
			if !strings.Contains(sections[anchor], "`"+r.Alert+"`") {
				t.Errorf("%s links to the section %q, which is missing or does not name it", r.Alert, anchor)
			}
		}
	}
}

// startPrometheus scrapes the nodes and evaluates the alerts. The returned function waits
// until a query has a result.
func startPrometheus(t *testing.T, c *nodes) (expect func(query string)) {
	t.Helper()
	rules, err := filepath.Abs(monitoringDir + "alerts.yml")
	noError(t, err)
	config := fmt.Sprintf(`
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
  - {job_name: keelstate, static_configs: [{targets: [%q, %q, %q]}]}
`, rules, c.n[0].HTTP, c.n[1].HTTP, c.n[2].HTTP)
	server := startServer(t, func(dir, port string) *exec.Cmd {
		file := filepath.Join(dir, "prometheus.yml")
		noError(t, os.WriteFile(file, []byte(config), 0o600))
		return exec.Command(prometheusTool(t, "prometheus"), "--config.file", file, "--storage.tsdb.path", dir, "--web.listen-address", "127.0.0.1:"+port)
	})
	return func(query string) {
		t.Helper()
		eventually(t, "there is a result for "+query, func() error {
			var reply struct{ Data struct{ Result []any } }
			err := requestJSON(http.MethodGet, server+"/api/v1/query?query="+url.QueryEscape(query), nil, &reply)
			if err == nil && len(reply.Data.Result) == 0 {
				return fmt.Errorf("it is empty")
			}
			return err
		})
	}
}

func TestKillWatchedByPrometheus(t *testing.T) {
	t.Parallel()
	c := observedNodes(t)
	expect := startPrometheus(t, c)
	c.found(2)
	stopLoad := shopLoad(t, c)
	c.succeed("checkpoint", "create")
	stopLoad()
	leaveMark(t, c)
	c.succeed("quota", "set", "shop", "--stored-bytes", "1GiB")

	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text := readMonitoring(t, "dashboard.json", &dashboard) + readMonitoring(t, "alerts.yml", &alertRules{})
	for _, metric := range regexp.MustCompile(`\b(keelstate|process|go)_\w+`).FindAllString(text, -1) {
		expect(metric)
	}
	variables := strings.NewReplacer("$job", "keelstate", "$instance", ".*", "$group", ".*", "$__rate_interval", "1m")
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			expect(variables.Replace(target.Expr))
		}
	}
	for _, name := range []string{"commit_seconds_sum", "writes_total", "entry_bytes_sum", "entry_requests_sum", "reads_total", "read_wait_seconds_sum"} {
		expect("keelstate_" + name + `{group="system"} > 0`)
	}
	expect(`count(keelstate_build_info{version!="",engine="rocks"}) == 3`)
	expect(`count(keelstate_missing_voters == 0) == 3`)
	expect(`absent(ALERTS{alertname!~"Keelstate(Disk.*|SlowFsync)"})`) // these depend on the host

	c.kill(0)
	expect(`count(keelstate_missing_voters == 1) == 3`)
	expect(`count(ALERTS{alertname="KeelstateMissingVoters"}) == 3`)
	expect(`count(ALERTS{alertname="KeelstateNodeDown"}) == 1`)
	c.kill(1)
	expect(`count(ALERTS{alertname="KeelstateNoLeader"}) == 3`)
}
