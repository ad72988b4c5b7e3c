package crashtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/internal/venv"
	"github.com/keelstate/keelstate/tests/procs"
)

const pythonClient = "../../clients/python"

// python runs the tests of clients/python against the installed package.
type python struct {
	installed string
	env       []string // overrides the usual variables
}

func installPython(t *testing.T) python {
	source, p := t.TempDir(), python{installed: t.TempDir()}
	noError(t, os.CopyFS(source, os.DirFS(pythonClient))) // pip builds in place
	out, err := exec.CommandContext(t.Context(), venv.Python(t), "-m", "pip", "install",
		"--no-index", "--no-deps", "--no-build-isolation", "--no-cache-dir", "--target", p.installed, source).CombinedOutput()
	if err != nil {
		t.Fatalf("installing the Python client: %v\n%s", err, out)
	}
	for _, types := range []string{"py.typed", "v1/state_pb2.pyi"} {
		_, err := os.Stat(filepath.Join(p.installed, "keelstate", types))
		noError(t, err)
	}
	return p
}

// start starts test modules. The result waits for them and reports each test as a subtest.
func (p python) start(t *testing.T, c *nodes, modules ...string) (finish func()) {
	cmd := exec.Command(venv.Python(t), append([]string{"-B", pythonClient + "/tests/report.py"}, modules...)...)
	cmd.Env = append(cmd.Environ(), "PYTHONPATH="+p.installed, "PYTHONUTF8=1", "KEELCTL="+c.fleet.KeelctlBinary,
		"KEELSTATE_ENDPOINTS="+strings.Join(c.endpoints, ","))
	cmd.Env = append(cmd.Env, p.env...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	process, err := procs.Start(cmd)
	noError(t, err)
	t.Cleanup(process.Kill)
	return func() {
		defer time.AfterFunc(3*time.Minute, process.Kill).Stop()
		var failures map[string]string
		if err := process.Wait(); err != nil || json.Unmarshal(stdout.Bytes(), &failures) != nil {
			t.Fatalf("running %v: %v\n%s\n%s", modules, err, &stdout, &stderr)
		}
		names := slices.Sorted(maps.Keys(failures))
		for _, module := range modules {
			if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, module+".") }) {
				t.Errorf("no test of %s has run", module)
			}
		}
		for _, name := range names {
			t.Run(name, func(t *testing.T) {
				if failures[name] != "" {
					t.Errorf("%s\n%s", failures[name], &stderr)
				}
			})
		}
	}
}

func TestKillUnderThePythonClient(t *testing.T) {
	t.Parallel()
	p, others := installPython(t), otherPythonModules(t)
	// The modules mostly wait, so two clusters share them.
	onCluster := func(name string, test func(*testing.T, *nodes)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := placeNodes(t, "node", "rocks")
			c.args = []string{"--object-store", "file://" + t.TempDir()}
			for i := range c.n {
				c.start(i)
			}
			c.found(3)
			test(t, c)
		})
	}
	onCluster("first", func(t *testing.T, c *nodes) {
		client := c.client()
		p.start(t, c, "test_rollback")() // before the Go client writes
		checkSamples := writeSamples(t, client)
		p.start(t, c, "test_interop")()
		t.Run("Go reads what Python wrote", checkSamples)
		for _, module := range others[:len(others)/2] {
			p.start(t, c, module)()
		}
		p.failOver(t, c, client)
	})
	onCluster("second", func(t *testing.T, c *nodes) {
		for _, module := range others[len(others)/2:] {
			p.start(t, c, module)()
		}
	})
}

// otherPythonModules finds the test modules that need no Go test to prepare for them, so a new one runs unasked.
func otherPythonModules(t *testing.T) (modules []string) {
	prepared := []string{"test_rollback", "test_interop", "test_failover", "test_tls", "test_detours", "test_trust",
		"test_kafka_functions", "test_kafka_topics", "test_kafka_workers"}
	tests := os.DirFS(pythonClient + "/tests")
	noError(t, fs.WalkDir(tests, ".", func(path string, d fs.DirEntry, err error) error {
		module, isPython := strings.CutSuffix(path, ".py")
		if err == nil && isPython && strings.HasPrefix(d.Name(), "test") && !slices.Contains(prepared, module) {
			modules = append(modules, strings.ReplaceAll(module, "/", "."))
		}
		return err
	}))
	if len(modules) == 0 {
		t.Fatal("found no Python tests")
	}
	return modules
}

// writeSamples is the Go side of test_interop.py.
func writeSamples(t *testing.T, client *keel.Client) (check func(*testing.T)) {
	document, err := keel.JSON[any]().Encode(map[string]any{"a": []any{1, nil}, "b": "é<"})
	noError(t, err)
	var checks []func(*testing.T)
	for i, sample := range []struct {
		typeName string
		value    any
	}{
		{"string", "é😀"}, {"int32", int32(-7)}, {"int64", int64(math.MinInt64)}, {"bool", true}, {"bytes", []byte{0, 0xff}},
		{"tuple(string,int64,bytes)", keel.Tuple{"a", int64(1), []byte{0, 1}}}, {"float64", -0.1}, {"json", json.RawMessage(document)},
	} {
		valueType, err := keel.ParseType(sample.typeName)
		noError(t, err)
		keyType, key := valueType, sample.value
		if !keyType.IsKey() {
			keyType, key = keel.String.Type(), "é😀"
		}
		state, err := keel.DeclareValue(t.Context(), client.Keyspace(fmt.Sprint("interop", i), keyType), "v", keel.Dynamic(valueType))
		noError(t, err)
		_, err = state.In("go").Set(t.Context(), key, sample.value)
		noError(t, err)
		checks = append(checks, func(t *testing.T) {
			if got, _, err := state.In("python").Get(t.Context(), key); err != nil || !reflect.DeepEqual(got, sample.value) {
				t.Errorf("%s: got %v, %v; want %v", sample.typeName, got, err, sample.value)
			}
		})
	}
	return func(t *testing.T) {
		for _, check := range checks {
			check(t)
		}
	}
}

// failOver is the Go side of test_failover.py.
func (p python) failOver(t *testing.T, c *nodes, client *keel.Client) {
	rounds, err := keel.DeclareReducing(t.Context(), client.Keyspace("failover", keel.String.Type()), "rounds", "sum", keel.Int64)
	noError(t, err)
	finish := p.start(t, c, "test_failover")
	defer func() {
		_, err := rounds.Add(t.Context(), "stop", 1)
		noError(t, err)
		finish()
	}()
	awaitProgress := func() {
		for worker := range 2 * len(c.endpoints) {
			before, _, err := rounds.Get(t.Context(), fmt.Sprint(worker))
			noError(t, err)
			eventually(t, "Python writes", func() error {
				now, _, err := rounds.Get(t.Context(), fmt.Sprint(worker))
				if err == nil && now == before {
					err = fmt.Errorf("worker %d stays at round %d", worker, now)
				}
				return err
			})
		}
	}
	awaitProgress()
	for _, command := range []string{"shard split 1", "shard merge 2 3"} {
		_, err := c.ctl(strings.Fields(command + " --timeout 100s")...)
		noError(t, err)
		awaitProgress()
	}
	eventually(t, "the leader is killed", func() error {
		leader := c.leader(1)
		if leader < 0 {
			return keel.ErrUnavailable
		}
		c.kill(leader)
		return nil
	})
	awaitProgress()
}

// Nothing listens at the advertised addresses, so the split, the merge and the kill happen to detours.
func TestKillUnderThePythonClientWithTLS(t *testing.T) {
	p, c, ca := installPython(t), placeNodes(t, "node", "mem"), t.TempDir()
	issue := func(args ...string) {
		_, err := c.ctl(append([]string{"certs", "--certs-dir", ca}, args...)...)
		noError(t, err)
	}
	issue("init")
	issue("client", "root", "--admin")
	for i, n := range c.n {
		_, err := n.Hide()
		noError(t, err)
		issue("node", n.ID)
		n.Flags = append(n.Flags, "--certs-dir", filepath.Join(ca, n.ID))
		c.start(i)
	}
	t.Setenv("KEELSTATE_CERTS_DIR", filepath.Join(ca, "root"))
	c.found(3)
	p.start(t, c, "test_tls", "test_detours", "test_trust")()
	p.failOver(t, c, c.client(keel.WithCertsDir(filepath.Join(ca, "root"))))
}
