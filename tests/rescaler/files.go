package rescaler

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

// LacksSSTDump says why CheckFiles cannot read SST files here, or is nil.
func LacksSSTDump() error {
	if _, err := exec.LookPath("sst_dump"); err != nil {
		return errors.New("there is no sst_dump; install rocksdb-tools")
	}
	return nil
}

// CheckFiles fails until a node has cleaned up by itself: it has one store per replica, and no SST file of a store or
// snapshot has a key outside its shard. It returns how many keys it has read.
func CheckFiles(t *pb.Topology, node, dataDir string) (keys int, _ error) {
	own := slices.DeleteFunc(slices.Clone(t.Shards), func(s *pb.Shard) bool { return !Holds(s, node) })
	for pattern, want := range map[string]int{"*/*": len(own), "*/*/store-*": len(own), "*/*/absorb-*": 0} {
		if found := glob(filepath.Join(dataDir, "groups"), pattern); len(found) != want {
			return 0, fmt.Errorf("the %d replicas of %s have %v", len(own), node, found)
		}
	}
	if LacksSSTDump() != nil {
		return 0, nil
	}
	for _, s := range own {
		count, err := keysWithin(filepath.Join(dataDir, "groups", fmt.Sprint(s.Id)), s.Range)
		if err != nil {
			return 0, err
		}
		keys += count
	}
	return keys, nil
}

// glob does not take the directory's name for a pattern.
func glob(dir, pattern string) []string {
	found, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
	return found
}

// dump reads the SST files below dir with RocksDB's own tool, which ignores range deletions. Snapshots share most of
// their files with the store, and those are read once. The tool gets copies, because it is slow on a FUSE disk.
func dump(dir string) (_ string, err error) {
	copies, err := os.MkdirTemp("", "sst")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(copies)) }()
	var seen []fs.FileInfo
	for _, pattern := range []string{"*/*/*.sst", "*/*/*/*.sst", "*/*/*/*/*.sst"} {
		for _, file := range glob(dir, pattern) {
			path := filepath.Join(dir, file)
			info, gone := os.Stat(path)
			if gone == nil && !slices.ContainsFunc(seen, func(s fs.FileInfo) bool { return os.SameFile(s, info) }) {
				if content, gone := os.ReadFile(path); gone == nil {
					name := filepath.Join(copies, strings.ReplaceAll(file, "/", "_"))
					seen, err = append(seen, info), errors.Join(err, os.WriteFile(name, content, 0o600))
				}
			}
		}
	}
	if err != nil || len(seen) == 0 {
		return "", err
	}
	out, err := exec.Command("sst_dump", "--file="+copies, "--command=scan", "--output_hex",
		"--show_properties").Output()
	return string(out), err
}

// keysWithin counts the keys of states below dir, and fails on one outside the range. It passes over the shard's
// metadata, and over files that the node is still writing.
func keysWithin(dir string, r *pb.Range) (keys int, _ error) {
	out, err := dump(dir)
	if err != nil {
		return 0, fmt.Errorf("sst_dump of %s: %w", dir, err)
	}
	for _, file := range strings.Split("\n"+out, "\nProcess ")[1:] {
		name, _, _ := strings.Cut(file, "\n")
		_, family, whole := strings.Cut(file, "column family name: ")
		if !whole || strings.HasPrefix(family, "default\n") {
			continue
		}
		for line := range strings.Lines(file) {
			if !strings.HasPrefix(line, "'") || !strings.Contains(line, "' seq:") {
				continue
			}
			// A key's first byte is its group while there are at most 128.
			if g, _ := strconv.ParseUint(line[1:3], 16, 8); uint32(g) < r.Lo || uint32(g) >= r.Hi {
				return 0, fmt.Errorf("%s in %s has a key of group %d, outside {%v}", filepath.Base(name), dir, g, r)
			}
			keys++
		}
	}
	return keys, nil
}
