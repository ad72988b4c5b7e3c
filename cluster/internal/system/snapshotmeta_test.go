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

	"github.com/keelstate/keelstate/broadcast"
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
		s.clusterVersion = func() int { return 5 }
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

func TestAReceivedSnapshotGetsItsChecksumOnceItShowsVersion5(t *testing.T) {
	s, version := openGolden(t, "v0"), 0
	s.clusterVersion = func() int { return version }
	sink, err := s.Create(1, 60000, 200, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ version, files int }{{4, 2}, {5, 3}} {
		version = step.version
		s.writeChecksum()
		if names, err := datadir.DirNames(filepath.Join(s.dir, sink.ID())); err != nil || len(names) != step.files {
			t.Errorf("at version %d the snapshot has %q (%v), want %d files", version, names, err, step.files)
		}
	}
}

// storeWithDamagedNewest has snapshots at 2 and 4, and a meta.json that moves the second one to 6.
func storeWithDamagedNewest(t *testing.T) (*systemSnapshots, []*raft.Log) {
	t.Helper()
	root := t.TempDir()
	s, err := openSystemSnapshots(root, filepath.Join(root, "1"), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	store := broadcast.New(broadcast.Options{})
	defer store.Close()
	var entries []*raft.Log
	var newest string
	for i := uint64(1); i <= 6; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: 1, Type: raft.LogCommand, Data: broadcast.EncodeTick(i)})
		if _, err := store.Apply(i, entries[i-1].Data); err != nil {
			t.Fatal(err)
		}
		if i != 2 && i != 4 {
			continue
		}
		sink, err := s.Create(1, i, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := (&systemSnapshot{snap: store.Snapshot()}).Persist(sink); err != nil {
			t.Fatal(err)
		}
		newest = filepath.Join(s.dir, sink.ID(), "meta.json")
	}
	text, err := os.ReadFile(newest)
	text = bytes.Replace(text, []byte(`"Index":4`), []byte(`"Index":6`), 1)
	if err := errors.Join(err, os.WriteFile(newest, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	return s, entries
}

func TestAStoppedReplicaIsReadFromItsOlderSnapshotIfTheLogReachesIt(t *testing.T) {
	for first, want := range map[int]error{3: nil, 5: base.ErrDamaged} {
		s, entries := storeWithDamagedNewest(t)
		log := raft.NewInmemStore()
		if err := log.StoreLogs(entries[first-1:]); err != nil {
			t.Fatal(err)
		}
		v, _, index, err := ReadStopped(filepath.Dir(s.dir), log)
		if !errors.Is(err, want) {
			t.Fatalf("with a log from %d, the error is %v, want %v", first, err, want)
		}
		if err == nil && (index != 6 || v.Clock() != 6) {
			t.Errorf("read up to entry %d with the clock at %d, want 6 and 6", index, v.Clock())
		}
	}
}
