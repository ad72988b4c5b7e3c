package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestAMissingReportFolderIsNamedBeforeTheCount(t *testing.T) {
	report := filepath.Join(t.TempDir(), "missing", "report.csv")
	for _, flag := range []string{"--report", "--days"} {
		code, _, stderr := runWith(t, "--input", testInput, flag, report, "--endpoints", "127.0.0.1:1")
		if code != exitFailed || !strings.Contains(stderr, flag+": cannot write in") {
			t.Errorf("%s: exit %d, %q", flag, code, stderr)
		}
	}
}

func TestAnEmptyReportNamesItsKeyspace(t *testing.T) {
	endpoints := strings.Join(cluster.New(t, cluster.Options{}).Endpoints(), ",")
	for _, flag := range []string{"--report", "--days"} {
		code, _, stderr := runWith(t, flag, "-", "--keyspace", "flihgts", "--quiet", "--endpoints", endpoints)
		if code != 0 || !strings.Contains(stderr, `keyspace "flihgts" holds no flights`) {
			t.Errorf("%s: exit %d, %q", flag, code, stderr)
		}
	}
}
