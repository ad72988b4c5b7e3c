package lint

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
	"strings"
)

// pkg is the part of `go list -json` that the rules need.
type pkg struct {
	ImportPath                                   string
	Dir, Name, Doc                               string
	Standard                                     bool
	GoFiles, CgoFiles, TestGoFiles, XTestGoFiles []string
	Imports, TestImports, XTestImports           []string
	Module                                       *struct {
		Path, Version, Dir string
		Main               bool
	}
}

// rel is the package's path below the module, "" for the root.
func (p pkg) rel(module string) string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
}

// goList runs go list -json in dir and decodes what it prints.
func goList(dir string, args ...string) ([]pkg, error) {
	cmd := exec.Command("go", append([]string{"list", "-e", "-json"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			return nil, fmt.Errorf("go list: %w\n%s", err, exit.Stderr)
		}
		return nil, fmt.Errorf("go list: %w", err)
	}
	var pkgs []pkg
	dec := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p pkg
		switch err := dec.Decode(&p); {
		case err == io.EOF:
			return pkgs, nil
		case err != nil:
			return nil, fmt.Errorf("reading go list: %w", err)
		}
		pkgs = append(pkgs, p)
	}
}

// under says whether a path is dir or below it.
func under(p, dir string) bool { return p == dir || strings.HasPrefix(p, dir+"/") }

func underAny(p string, dirs []string) bool {
	for _, d := range dirs {
		if under(p, d) {
			return true
		}
	}
	return false
}

// importRule says who may import what. Paths of the product are relative to the
// module; a target with a dot in its first element is an external library.
type importRule struct {
	why     string
	targets []string // importing these, or what is below them, ...
	allowed []string // ... is allowed to these packages, and what is below them
	// files, where set, also allows single files, relative to the module.
	files []string
}

// compositionRoots construct the adapters (LI1).
var compositionRoots = []string{"cmd/node", "client/keeltest/cluster", "bench", "internal/testcluster", "tests/sim"}

func restricted() []importRule {
	roots := func(own string) []string { return append([]string{own}, compositionRoots...) }
	return []importRule{
		// LI1
		{why: "engine/rocks is an adapter", targets: []string{"engine/rocks"}, allowed: roots("engine/rocks")},
		{why: "objectstore/s3 is an adapter", targets: []string{"objectstore/s3"}, allowed: roots("objectstore/s3")},
		{why: "cluster/gossip is an adapter", targets: []string{"cluster/gossip"}, allowed: roots("cluster/gossip")},
		// LI2
		{
			why:     "hashicorp/raft stays under cluster and in one file of raftfsm",
			targets: []string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal", "github.com/hashicorp/raft-boltdb"},
			allowed: []string{"cluster"}, files: []string{"raftfsm/raftadapter.go"},
		},
		{
			why: "gRPC and protobuf stay at the edges",
			targets: []string{"google.golang.org/grpc", "google.golang.org/protobuf", "google.golang.org/genproto",
				"github.com/golang/protobuf"},
			allowed: []string{"api", "client", "cluster/transport", "cmd", "examples", "bench", "tests/crashtest",
				"jepsen/wire", "tests/rescaler"},
		},
		{why: "only engine/rocks knows RocksDB", targets: []string{"github.com/linxGnu/grocksdb"}, allowed: []string{"engine/rocks"}},
		{why: "the S3 service is for tests of what stores objects", targets: []string{"tests/s3server"}, allowed: []string{"objectstore/s3", "tests/packaging", "cmd/node", "snapshot", "cluster", "internal/testcluster", "bench", "jepsen"}},
		{why: "the product does not import its tests", targets: []string{"tests"}, allowed: []string{"tests", "bench", "jepsen"}},
		{why: "only harnesses start node processes", targets: []string{"tests/procs"}, allowed: []string{"tests", "bench", "jepsen"}},
		{why: "only objectstore/s3 knows minio-go", targets: []string{"github.com/minio/minio-go"}, allowed: []string{"objectstore/s3"}},
		{why: "only cluster/gossip knows memberlist", targets: []string{"github.com/hashicorp/memberlist"}, allowed: []string{"cluster/gossip"}},
		{why: "only commands have a command line", targets: []string{"github.com/spf13/cobra", "github.com/spf13/pflag"}, allowed: []string{"cmd", "examples", "bench"}},
		{
			why:     "the node and the plain client do not link Kafka",
			targets: []string{"github.com/twmb", "client/kafka"},
			allowed: []string{"client/kafka", "examples/kafka", "tests/broker", "bench/internal/kafkabench",
				"jepsen/internal/mixed"},
		},
		// LI3
		{
			why:     "the client API is known to the edges only",
			targets: []string{"api"}, allowed: []string{"api", "client", "cmd", "examples", "jepsen", "bench",
				"internal/testcluster", "tests/crashtest", "tests/rescaler"},
		},
		{
			why:     "the client is for those outside the cluster",
			targets: []string{"client"}, allowed: []string{"client", "cmd", "examples", "jepsen", "bench", "internal/testcluster", "tests/crashtest", "tests/sim"},
		},
		{
			why:     "the cluster is started by composition roots and served by api/server",
			targets: []string{"cluster"}, allowed: append([]string{"cluster", "api/server", "client/keeltest"}, compositionRoots...),
		},
		{
			why: "harnesses are imported only by tests and by each other",
			targets: []string{"internal/testcluster", "tests/metamorphic", "tests/lint", "tests/ci",
				"internal/net/memnet"},
			allowed: []string{"internal/testcluster", "tests/metamorphic", "tests/ci", "tests/sim", "client/keeltest"},
		},
	}
}

// mayImport lists, for packages with a closed set of dependencies, which product
// packages they and what is below them may import (LI3).
// api/server may import engine/state for the words of a request (operations,
// declarations), not engine itself.
func mayImport() map[string][]string {
	harness := []string{"internal/base", "tests/procs", "tests/rescaler", "jepsen", "client", "api/apierr",
		"api/keelstatepb", "keygroup"}
	return map[string][]string{
		"internal":                        {"internal"},
		"internal/testcluster":            {"internal", "cluster", "raftfsm", "engine", "keygroup", "broadcast", "snapshot", "objectstore", "api", "client"},
		"internal/base":                   {},
		"internal/vfs":                    {"internal/base"},
		"internal/failpoint":              {},
		"cluster/internal/logbridge":      {},
		"keygroup":                        {"internal/base"},
		"engine":                          {"internal/base", "internal/failpoint", "internal/state/branch", "internal/state/feed", "internal/state/joinfmt", "internal/state/owner", "internal/state/varint", "internal/state/ttl", "internal/store/tuning", "internal/vfs", "engine", "keygroup"},
		"objectstore":                     {"internal/base", "internal/vfs", "objectstore"},
		"broadcast":                       {"internal/base", "internal/state/feed", "internal/state/schema", "internal/state/ttl", "internal/store/tuning", "broadcast", "keygroup"},
		"snapshot":                        {"internal", "snapshot", "engine", "objectstore", "keygroup"},
		"raftfsm":                         {"internal", "raftfsm", "engine", "keygroup", "broadcast", "snapshot"},
		"cluster":                         {"internal", "cluster", "raftfsm", "engine", "keygroup", "broadcast", "snapshot", "objectstore"},
		"api/keelstatepb":                 {},
		"api/apierr":                      {"internal/base", "api"},
		"api/server":                      {"internal", "api", "cluster", "keygroup", "broadcast", "raftfsm", "engine/state"},
		"client":                          {"internal", "client", "api", "keygroup"},
		"cmd/keelctl":                     {"internal", "cmd/internal", "cmd/keelctl", "client", "api", "keygroup"},
		"examples":                        {"internal/base", "internal/buildinfo", "internal/csvio", "examples", "client", "api", "keygroup"},
		"jepsen":                          harness,
		"jepsen/wire":                     {"internal/base", "internal/store/tuning", "api", "keygroup"},
		"cmd/keelstate-jepsen":            {"internal/base", "internal/buildinfo", "cmd/internal/cliout", "jepsen", "client", "cmd/keelstate-jepsen"},
		"internal/state/nonkeyed":         {"internal/base", "internal/state/nonkeyed", "broadcast", "keygroup"},
		"internal/store/accel":            {"internal/base", "internal/store/gaps", "internal/store/tuning", "engine"},
		"internal/store/gaps":             {"internal/base", "engine"},
		"internal/console/activity":       {},
		"internal/console":                {"internal/base/shell", "internal/console/activity"},
		"internal/store/memory":           {},
		"internal/store/tuning":           {"internal/base"},
		"internal/state/branch":           {"internal/base", "engine"},
		"internal/state/joinfmt":          {"internal/base"},
		"internal/state/ttl":              {"internal/base"},
		"internal/net/certs":              {},
		"internal/net/connlimit":          {},
		"internal/net/distance":           {},
		"internal/net/leaders":            {},
		"internal/net/relay":              {"internal/net/connlimit"},
		"internal/net/audit":              {"internal/net/certs"},
		"cmd/internal/cliout":             {},
		"cmd/internal/unheeded":           {},
		"tests/ci":                        {"tests/ci"},
		"tests/crashtest":                 {"client", "api"},
		"tests/lint":                      {},
		"client/keeltest":                 {"internal", "client", "api", "keygroup", "raftfsm", "engine", "broadcast", "cluster", "objectstore", "snapshot"},
		"cluster/internal/datadir":        {"internal"},
		"cluster/internal/lostlog":        {"internal", "cluster/internal/datadir", "cluster/raftlog"},
		"cluster/internal/raftgroup":      {"internal", "cluster/internal/logbridge", "cluster/internal/datadir", "cluster/raftlog", "cluster/transport", "broadcast/meta"},
		"cluster/internal/system":         {"internal", "cluster/internal/zones", "cluster/internal/datadir", "cluster/internal/raftgroup", "cluster/transport", "broadcast", "snapshot"},
		"cluster/internal/backup":         {"internal", "cluster/internal/datadir", "cluster/internal/raftgroup", "cluster/internal/system", "cluster/checkpoint", "cluster/raftlog", "raftfsm", "engine", "keygroup", "broadcast", "snapshot", "objectstore"},
		"cluster/internal/recovery":       {"internal", "cluster/internal/datadir", "cluster/internal/raftgroup", "cluster/internal/system", "cluster/internal/backup", "keygroup", "broadcast", "snapshot", "objectstore"},
		"cluster/internal/replica":        {"internal", "cluster/internal/backup", "cluster/internal/datadir", "cluster/internal/disk", "cluster/internal/handover", "cluster/internal/metrics", "cluster/internal/proposer", "cluster/internal/raftgroup", "cluster/internal/recovery", "cluster/internal/rescale", "cluster/internal/snapstore", "cluster/internal/sweeper", "cluster/raftlog", "cluster/transport", "raftfsm", "engine", "keygroup", "broadcast/meta", "snapshot"},
		"cluster/internal/snapstore":      {"internal", "cluster/internal/datadir", "snapshot"},
		"cluster/internal/sweeper":        {"internal", "raftfsm", "engine", "keygroup"},
		"cluster/internal/metrics":        {"internal", "cluster/internal/sweeper", "raftfsm", "engine"},
		"cluster/internal/proposer":       {"internal", "cluster/internal/metrics", "cluster/internal/raftgroup", "raftfsm"},
		"cluster/internal/rescale":        {"internal", "cluster/internal/zones", "broadcast", "keygroup"},
		"cluster/internal/rescale/driver": {"internal", "cluster/internal/rescale", "cluster/internal/system", "broadcast"},
		"cluster/internal/ancestry":       {"internal"},
		"cluster/internal/fileguard":      {"internal", "cluster/internal/replica", "cluster/internal/system", "cluster/raftlog"},
		"cluster/internal/formattest":     {"internal/base"},
		"cluster/internal/handover":       {"internal", "cluster/internal/datadir", "raftfsm", "engine", "snapshot"},
		"cluster/internal/offline":        {"internal", "cluster/internal/ancestry", "cluster/internal/backup", "cluster/internal/datadir", "cluster/internal/handover", "cluster/internal/system", "cluster/raftlog", "raftfsm", "engine", "keygroup", "broadcast/meta", "snapshot", "objectstore"},
		"cluster/internal/zones":          {},
		"cluster/checkpoint":              {"internal", "broadcast", "keygroup", "snapshot"},
		"cluster/raftlog":                 {"internal", "cluster/raftlog"},
		"cluster/transport":               {"internal", "cluster/transport"},
		"cluster/gossip":                  {"internal", "cluster/gossip", "cluster"},
		"engine/internal":                 {"internal/base", "internal/vfs", "engine/internal"},
		"objectstore/s3":                  {"internal/base", "tests/s3server", "objectstore"},
		"tests/s3server":                  {"tests/procs"},
		"tests/packaging":                 {"tests/procs", "tests/s3server"},
		"tests/rescaler":                  {"api/keelstatepb"},
		"tests/procs":                     {},
		"tests/metamorphic":               {"internal", "raftfsm", "engine", "keygroup", "broadcast", "snapshot", "client", "api"},
		"internal/net/memnet":             {"internal/base", "cluster/transport"},

		"internal/quota": {"internal/base", "internal/jobs/flinkfmt", "internal/state/feed", "internal/state/nonkeyed",
			"internal/net/leaders", "broadcast", "raftfsm", "engine/state"},
		"internal/jobs": {"internal/base", "internal/jobs", "internal/state/branch", "broadcast", "raftfsm",
			"engine", "keygroup", "internal/net/leaders", "internal/state/owner"},
		"internal/jobs/flinkfmt":    {"internal/base"},
		"cluster/internal/disk":     {"internal", "cluster/internal/datadir", "raftfsm", "engine"},
		"cluster/internal/addrbook": {"internal/base", "cluster/internal/datadir"},
		"cluster/internal/upgrade":  {"internal/base", "cluster/internal/system", "broadcast"},
		"cluster/internal/witness": {"internal", "cluster/internal/addrbook", "cluster/internal/ancestry",
			"cluster/internal/disk", "cluster/internal/lostlog", "cluster/internal/raftgroup",
			"cluster/internal/rescale", "cluster/internal/system", "cluster/internal/upgrade", "cluster/raftlog",
			"cluster/transport", "broadcast"},
		"cluster/internal/health": {"internal", "cluster/internal/raftgroup", "cluster/internal/replica",
			"cluster/internal/rescale", "cluster/internal/system", "cluster/internal/upgrade",
			"cluster/internal/witness", "cluster/internal/zones", "broadcast/meta"},
		"cluster/internal/overview": {"internal", "cluster/internal/health", "cluster/internal/replica",
			"broadcast/meta"},
	}
}

// closedSet finds the most specific entry of mayImport for a package.
func closedSet(rel string, sets map[string][]string) (string, bool) {
	for p := rel; p != "." && p != ""; p = path.Dir(p) {
		if _, ok := sets[p]; ok {
			return p, true
		}
	}
	return "", false
}

// edge is one import: a file of a package imports target.
type edge struct {
	file   string // relative to the module
	from   string // package, relative to the module
	target string // import path; relative to the module if it is in it
	inside bool   // target is in the module
}

// checkEdges applies LI1 to LI3.
func checkEdges(edges []edge) []string {
	var bad []string
	sets := mayImport()
	for _, e := range edges {
		for _, r := range restricted() {
			if !r.hits(e) || underAny(e.from, r.allowed) || underAny(e.file, r.files) {
				continue
			}
			bad = append(bad, fmt.Sprintf("%s imports %s: %s", e.file, e.target, r.why))
		}
		switch set, ok := closedSet(e.from, sets); {
		case !ok || !e.inside || e.target == e.from:
		case set == "cluster" && e.from != set: // it would inherit the right to import the node and all its parts
			bad = append(bad, fmt.Sprintf("%s imports %s: list what %s may import in mayImport (tests/lint/graph.go)", e.file, e.target, e.from))
		case !underAny(e.target, sets[set]):
			bad = append(bad, fmt.Sprintf("%s imports %s: %s may import only %v", e.file, e.target, set, sets[set]))
		}
	}
	return bad
}

func (r importRule) hits(e edge) bool {
	for _, t := range r.targets {
		external := strings.Contains(strings.SplitN(t, "/", 2)[0], ".")
		if external != e.inside && under(e.target, t) {
			return true
		}
	}
	return false
}
