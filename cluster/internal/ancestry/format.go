package ancestry

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// FileName is the file in a data directory that holds its Record
// (docs/formats/boot-history.md).
const FileName = "BOOTS"

const (
	fileVersion  = 1
	maxFileBytes = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record is the content of the file.
type Record struct {
	Own History `json:"own"`
	// Log is the id of the Raft log that the newest boot's LogSequence seals.
	Log string `json:"log,omitempty"`
	// Starts and SystemGeneration are lower bounds of the same counters in IDENTITY,
	// which may have been put back from an older copy.
	Starts           uint64 `json:"starts,omitempty"`
	SystemGeneration uint64 `json:"systemGeneration,omitempty"`
	// Addr is the Raft address of the newest boot. A clone finds its original there.
	Addr string `json:"addr,omitempty"`
	// Peers is the newest history seen of each other node.
	Peers map[base.NodeID]History `json:"peers,omitempty"`
	// Before is Peers as it was when an operator accepted this directory. It is kept
	// until every peer has compared it with its own.
	Before map[base.NodeID]History `json:"before,omitempty"`
}

type envelope struct {
	Version int             `json:"version"`
	Record  json.RawMessage `json:"record"`
	CRC32C  uint32          `json:"crc32c"`
}

// checksum covers the version too, so a flipped bit there is not taken for a newer
// format.
func (e envelope) checksum() uint32 {
	return crc32.Checksum(fmt.Appendf(nil, "%d%s", e.Version, []byte(e.Record)), castagnoli)
}

func encode(r Record) ([]byte, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	e := envelope{Version: fileVersion, Record: body}
	e.CRC32C = e.checksum()
	return json.Marshal(e)
}

func decode(raw []byte) (Record, error) {
	var e envelope
	if err := json.Unmarshal(raw, &e); err != nil {
		return Record{}, fmt.Errorf("%w: %w", base.ErrCorrupt, err)
	}
	if e.checksum() != e.CRC32C {
		return Record{}, fmt.Errorf("checksum mismatch: %w", base.ErrCorrupt)
	}
	if e.Version != fileVersion {
		return Record{}, fmt.Errorf("version %d; use a newer build: %w", e.Version, base.ErrFormatVersion)
	}
	var r Record
	if err := json.Unmarshal(e.Record, &r); err != nil {
		return Record{}, fmt.Errorf("%w: %w", base.ErrCorrupt, err)
	}
	if err := Validate(r.Own, r.Peers); err != nil {
		return Record{}, err
	}
	return r, nil
}

// Validate checks a node's own history and those it has seen.
func Validate(own History, peers map[base.NodeID]History) error {
	err := own.Validate()
	for _, h := range peers {
		err = errors.Join(err, h.Validate())
	}
	return err
}

// Load reads the record of a data directory. The error wraps fs.ErrNotExist,
// base.ErrCorrupt, base.ErrFormatVersion or that of the disk.
func Load(fsys vfs.FS, dir string) (Record, error) {
	path := filepath.Join(dir, FileName)
	f, err := fsys.Open(path)
	if err != nil {
		return Record{}, fmt.Errorf("opening %s: %w", path, err)
	}
	raw, err := io.ReadAll(io.NewSectionReader(f, 0, maxFileBytes))
	var r Record
	if err = errors.Join(err, f.Close()); err == nil {
		r, err = decode(raw)
	}
	if err != nil {
		return Record{}, fmt.Errorf("reading %s: %w", path, err)
	}
	return r, nil
}

// Save replaces the record of a data directory. After a crash the file holds the old
// record or the new one.
func Save(fsys vfs.FS, dir string, r Record) error {
	path := filepath.Join(dir, FileName)
	raw, err := encode(r)
	if err == nil {
		err = vfs.WriteFileAtomic(fsys, path, raw)
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}
