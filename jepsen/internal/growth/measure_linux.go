package growth

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
)

// logGarbage is what a node's Raft log files may hold beyond twice their live bytes: four segments of garbage, and the
// one that is being written.
const logGarbage = 5 * 64 << 20

// Add adds what one node uses. A metric's name may be followed by a colon and a group or pool.
func Add(use Use, metrics map[string]float64, dataDir string) error {
	sums := map[string]float64{}
	for series, value := range metrics {
		name, _, _ := strings.Cut(series, ":")
		sums[name] += value
	}
	own, err := readDisk(os.DirFS(dataDir))
	own[diskBytes] += max(0, own[logBytes]-2*sums["keelstate_raft_log_bytes"]-logGarbage)
	cache := min(metrics["keelstate_memory_bytes:block-cache"], metrics["keelstate_memory_limit_bytes:block-cache"])
	own[nodeMemory] = metrics["process_resident_memory_bytes"] - cache
	for _, r := range Resources {
		if amount := sums[r.metric] + own[r.Name]; r.largest {
			use[r.Name] = max(use[r.Name], amount)
		} else {
			use[r.Name] += amount
		}
	}
	return err
}

// readDisk counts a file once, however many links it has. It leaves out the space reserve. Each replica's newest
// snapshot is counted apart, because it keeps the store's files from some moment of the episode.
func readDisk(data fs.FS) (Use, error) {
	use, seen, newest := Use{}, map[uint64]bool{}, map[string]string{}
	made := func(snapshot string) string { return snapshot[strings.LastIndex(snapshot, "-")+1:] }
	snapshots, _ := fs.Glob(data, "groups/*/*/snapshots/*") // the pattern is valid
	for _, s := range snapshots {
		if made(s) > made(newest[path.Dir(s)]) {
			newest[path.Dir(s)] = s
		}
	}
	count := func(root, resource string) error {
		return fs.WalkDir(data, root, func(name string, entry fs.DirEntry, err error) error {
			var info fs.FileInfo
			if err == nil {
				info, err = entry.Info()
			}
			switch {
			case name != "." && errors.Is(err, fs.ErrNotExist), name == "BALLAST": // the node is running
				return nil
			case err != nil:
				return err
			case name != root && (name == "raftlog" || newest[path.Dir(name)] == name):
				return fs.SkipDir
			}
			inode := info.Sys().(*syscall.Stat_t).Ino
			if !seen[inode] && !info.IsDir() {
				use[resource] += float64(info.Size())
			}
			if seen[inode] = true; resource == diskBytes {
				use[diskFiles]++
			}
			return nil
		})
	}
	err := errors.Join(count(".", diskBytes), count("raftlog", logBytes))
	for _, s := range newest {
		err = errors.Join(err, count(s, snapshotBytes))
	}
	return use, err
}
