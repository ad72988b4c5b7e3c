package system

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
)

const goldenID = "194-57345-1799034563461"

var goldenMeta = raft.SnapshotMeta{Version: 1, ID: goldenID, Index: 57345, Term: 194, ConfigurationIndex: 56806,
	Configuration: raft.Configuration{Servers: []raft.Server{
		{Suffrage: raft.Nonvoter, ID: "n4/1", Address: "n4"}, {Suffrage: raft.Voter, ID: "n2/401", Address: "n2"}}}}

// goldenStore is a copy of a golden snapshot.
type goldenStore struct {
	*systemSnapshots
	text []byte
}

func openGolden(t testing.TB, version string) goldenStore {
	t.Helper()
	root := t.TempDir()
	s, err := openSystemSnapshots(root, filepath.Join(root, "1"), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	copied := os.CopyFS(s.dir, os.DirFS(filepath.Join("testdata", "golden", version)))
	text, err := os.ReadFile(filepath.Join(s.dir, goldenID, "meta.json"))
	if err := errors.Join(copied, err); err != nil {
		t.Fatal(err)
	}
	return goldenStore{s, text}
}

func (s goldenStore) writeMeta(t *testing.T, text []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, goldenID, "meta.json"), text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// offered returns what List and Open say of the snapshot when its meta.json is text.
func (s goldenStore) offered(t *testing.T, text []byte) []*raft.SnapshotMeta {
	t.Helper()
	s.writeMeta(t, text)
	metas, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	if m, state, err := s.Open(goldenID); err == nil {
		metas = append(metas, m)
		_ = state.Close()
	}
	return metas
}

func (s goldenStore) expectRightOrNothing(t *testing.T, text []byte, checksummed bool) {
	t.Helper()
	for _, m := range s.offered(t, text) {
		if m.Size != 5 && !errors.Is(s.CheckFiles(*m), base.ErrCorrupt) {
			t.Errorf("the wrong size in %s is not noticed", text)
		}
		m.Size, m.Peers = 0, nil // raft reads Peers only in version 0
		if !checksummed {
			m.Configuration, m.ConfigurationIndex = goldenMeta.Configuration, goldenMeta.ConfigurationIndex
		}
		if !reflect.DeepEqual(*m, goldenMeta) {
			t.Errorf("accepted %s", text)
		}
	}
}

func TestDamagedSnapshotMetaIsNeverUsed(t *testing.T) {
	for version, checksummed := range map[string]bool{"v0": false, "v1": true} {
		t.Run(version, func(t *testing.T) {
			s := openGolden(t, version)
			if got := s.offered(t, s.text); len(got) != 2 {
				t.Fatalf("List and Open offer the intact snapshot %d times, want 2", len(got))
			}
			for i := range s.text {
				s.expectRightOrNothing(t, s.text[:i], checksummed)
				for bit := range 8 {
					flipped := slices.Clone(s.text)
					flipped[i] ^= 1 << bit
					s.expectRightOrNothing(t, flipped, checksummed)
				}
			}
		})
	}
}

func TestANewSnapshotHasItsChecksumAndReplacesADamagedOne(t *testing.T) {
	for _, damage := range [][2]string{{`"Term":194`, `"Term":994`}, {`"ID"`, `"IE"`}, {"{", "["}, {"n2/4", "n2/5"}} {
		s := openGolden(t, "v1")
		want, err := datadir.DirNames(filepath.Join(s.dir, goldenID))
		if err != nil {
			t.Fatal(err)
		}
		s.writeMeta(t, bytes.Replace(s.text, []byte(damage[0]), []byte(damage[1]), 1))
		_, network := raft.NewInmemTransport("n2")
		m := goldenMeta
		sink, err := s.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, network)
		if err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
		if ids, err := datadir.DirNames(s.dir); err != nil || !slices.Equal(ids, []string{sink.ID()}) {
			t.Errorf("with %q, the snapshots are %q (%v), want only the new one", damage, ids, err)
		}
		if got, err := datadir.DirNames(filepath.Join(s.dir, sink.ID())); err != nil || !slices.Equal(got, want) {
			t.Errorf("the new snapshot has %q (%v), want %s", got, err, strings.Join(want, ", "))
		}
	}
}

func FuzzSnapshotMeta(f *testing.F) {
	s := openGolden(f, "v1")
	f.Add(s.text)
	f.Fuzz(func(t *testing.T, text []byte) { s.expectRightOrNothing(t, text, true) })
}
