package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// misplaceSystemSnapshots changes the index in the meta.json of a node's metadata snapshots.
func (k *kit) misplaceSystemSnapshots(node int, index uint64) {
	k.t.Helper()
	for _, path := range mustGlob(k.t, filepath.Join(k.Dir(node), "system/*/snapshots/*/meta.json")) {
		text, err := os.ReadFile(path)
		if err != nil {
			k.t.Fatal(err)
		}
		text = regexp.MustCompile(`"Index":\d+`).ReplaceAll(text, fmt.Appendf(nil, `"Index":%d`, index))
		if err := os.WriteFile(path, text, 0o600); err != nil {
			k.t.Fatal(err)
		}
	}
}

// openSessionFor changes the metadata, waits for that on a node, and returns the end of that node's log.
func (k *kit) openSessionFor(node int) uint64 {
	k.t.Helper()
	k.declare()
	if err := k.Node(node).WaitMetadata(k.ctx(), k.rev); err != nil {
		k.t.Fatal(err)
	}
	_, last := k.Node(node).SystemState()
	return last
}

func (k *kit) checkSameMetadata(a, b int) {
	k.t.Helper()
	k.Eventually("the nodes have the same metadata", func() error {
		want, err := k.Node(a).MetadataSum(k.ctx())
		if err != nil {
			return err
		}
		got, err := k.Node(b).MetadataSum(k.ctx())
		if err == nil && got != want {
			err = fmt.Errorf("%s and %s", got, want)
		}
		return err
	})
}

func TestAWrongIndexOfAMetadataSnapshotSkipsNoEntries(t *testing.T) {
	simulatedRun(t, "at a start", func(t *testing.T) {
		k := newKit(t, testcluster.Options{})
		leader := k.Leader(base.SystemGroup)
		f := (leader + 1) % 3
		k.emptyLogs(f)
		last := k.openSessionFor(f)
		k.Stop(f)
		k.misplaceSystemSnapshots(f, last)
		k.Start(f)
		k.checkCatchesUp(f)
		k.checkSameMetadata(leader, f)
	})
	simulatedRun(t, "at a leader", func(t *testing.T) {
		defaultChecks := func(_ int, o *cluster.Options) { o.SnapshotCheckInterval = 0 }
		k := newKit(t, testcluster.Options{Configure: defaultChecks})
		leader := k.Leader(base.SystemGroup)
		f := (leader + 1) % 3
		k.Stop(f)
		k.openSessionFor(leader)
		k.emptyLogs(k.Running()...)
		for _, i := range k.Running() {
			k.misplaceSystemSnapshots(i, k.openSessionFor(i))
		}
		k.Start(f)
		k.checkCatchesUp(f)
		k.checkSameMetadata(leader, f)
	})
}

func TestMetadataSnapshotsHaveAChecksumFromClusterVersion5(t *testing.T) {
	for version, want := range map[int]bool{meta.Version4: false, meta.Version5: true} {
		simulatedRun(t, fmt.Sprint(version), func(t *testing.T) {
			k := newKit(t, testcluster.Options{
				Configure: func(_ int, o *cluster.Options) { o.MaxClusterVersion = version }})
			f := (k.Leader(base.SystemGroup) + 1) % 3
			k.emptyLogs(k.Running()...)
			k.Stop(f)
			if err := os.RemoveAll(filepath.Join(k.Dir(f), "system")); err != nil {
				t.Fatal(err)
			}
			k.Start(f) // it learns the version from the leader's snapshot
			k.checkCatchesUp(f)
			for i := range 3 {
				for _, dir := range mustGlob(t, filepath.Join(k.Dir(i), "system/*/snapshots/*[0-9]")) {
					if sums, err := filepath.Glob(dir + "/meta1-*"); err != nil || (len(sums) == 1) != want {
						t.Errorf("%s has the checksums %q (%v)", dir, sums, err)
					}
				}
			}
		})
	}
}
