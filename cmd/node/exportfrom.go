package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// exportSource is what --from names: data directories, or a checkpoint in a store.
type exportSource struct {
	dirs    []string
	objects objects
	name    string // of the checkpoint in the store
}

// checkpointName matches the end of a path that names a checkpoint below its store's root.
var checkpointName = regexp.MustCompile(`(^|/)([^/]+/checkpoints/\d+|[0-9a-f]{32}/(latest|\d+))$`)

func isDataDir(dir string) bool {
	matches, _ := fs.Glob(os.DirFS(dir), cluster.IdentityFile+"*")
	return len(matches) > 0
}

// locate finds the source. A URI or a path includes the store, and any other name is in c's.
func locate(from []string, c *config) (s exportSource, err error) {
	for _, dir := range from {
		if dir = strings.TrimPrefix(dir, "file://"); isDataDir(dir) {
			s.dirs = append(s.dirs, dir)
		} else if _, err := os.ReadDir(dir); errors.Is(err, fs.ErrPermission) {
			return s, fmt.Errorf("%w; run the export as the node's user", err)
		} else if len(from) > 1 {
			return s, usagef("--from: %s is not a data directory, and only those can be combined", dir)
		}
	}
	if len(s.dirs) > 0 {
		return s, nil
	}
	_, missing := os.Stat(from[0])
	switch {
	case strings.Contains(from[0], "://"):
		if err := setObjectStore(c, from[0]); err != nil {
			return s, usagef("--from: %w", err)
		}
	case missing != nil && c.objects.uri != "" && !filepath.IsAbs(from[0]):
		return exportSource{objects: c.objects, name: from[0]}, nil
	case missing != nil && !checkpointName.MatchString(strings.TrimSuffix(from[0], "/_metadata")):
		return s, fmt.Errorf("%w; give --from a data directory, or the uri or folder of a checkpoint or savepoint", missing)
	default:
		if c.objects.dir, err = filepath.Abs(from[0]); err != nil {
			return s, err
		}
		c.objects.uri = "file://" + c.objects.dir
	}
	s.objects = c.objects
	root := &s.objects.s3.Prefix
	if s.objects.dir != "" {
		root = &s.objects.dir
	}
	if path.Base(*root) == "_metadata" {
		*root = strings.TrimSuffix(strings.TrimSuffix(*root, "_metadata"), "/")
	}
	if err := checkCopy(s.objects.dir); err != nil {
		return s, usagef("--from: %w", err)
	}
	// A savepoint's folder is a store of its own.
	if s.name = "_metadata"; checkpointName.MatchString(*root) {
		m := checkpointName.FindStringSubmatch(*root)
		*root, s.name = strings.TrimSuffix(*root, m[0]), m[2]
	}
	if c.objects.dir != "" {
		*root = cmp.Or(*root, "/")
	}
	return s, nil
}

// checkCopy explains local paths that lie beside or above a backup, which would otherwise
// look missing or damaged. dir is empty for a bucket.
func checkCopy(dir string) error {
	if dir == "" {
		return nil
	}
	if raw, err := os.ReadFile(filepath.Join(dir, "_metadata")); err == nil {
		if c, err := snapshot.DecodeCheckpoint(raw); err == nil && !c.Savepoint && filepath.Base(filepath.Dir(filepath.Dir(dir))) != string(c.ClusterID) {
			return fmt.Errorf("a checkpoint shares files with others, so it must stay in its cluster's whole folder, and that must be named %s; a savepoint can be copied alone", c.ClusterID)
		}
		return nil
	}
	for _, pattern := range []string{"*/" + cluster.IdentityFile, "checkpoints/*/_metadata", "*/checkpoints/*/_metadata", "*/_metadata", "*/savepoints/*/_metadata", "savepoints/*/_metadata"} {
		if found, _ := fs.Glob(os.DirFS(dir), pattern); len(found) > 0 {
			return fmt.Errorf("%s is not itself a data directory, checkpoint or savepoint; name one, such as %s", dir, filepath.Join(dir, path.Dir(found[len(found)-1])))
		}
	}
	return nil
}

// contains says that writing to a path would change the source.
func (s exportSource) contains(name string) bool {
	resolved := func(name string) string {
		name, _ = filepath.Abs(name)
		target, err := filepath.EvalSymlinks(name)
		if err != nil {
			return name
		}
		return target
	}
	for _, dir := range s.dirs {
		if within(resolved(name), resolved(dir)) {
			return true
		}
	}
	cluster, _, _ := strings.Cut(strings.TrimSuffix(s.name, "_metadata"), "/")
	return s.objects.dir != "" && within(resolved(name), resolved(filepath.Join(s.objects.dir, cluster)))
}

func (s exportSource) open(ctx context.Context, o cluster.OfflineOptions) (*cluster.OfflineReader, error) {
	if len(s.dirs) > 0 {
		return cluster.ReadDirectories(ctx, s.dirs, o)
	}
	store, err := openToLook(s.objects)
	if err != nil {
		return nil, err
	}
	defer func() { _ = store.Close() }() // it was only read
	key, err := snapshot.ResolveName(ctx, store, s.objects.uri, s.name)
	if err != nil {
		return nil, usagef("--from: %w", err)
	}
	return cluster.ReadCheckpoint(ctx, store, key, o)
}

// withRemedy adds what to do about a source that cannot be read.
func (s exportSource) withRemedy(err error) error {
	damaged := errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged)
	switch {
	case errors.Is(err, base.ErrFormatVersion):
		return fmt.Errorf("%w; use the release that wrote it, or a newer one", err)
	case damaged && len(s.dirs) > 0:
		return fmt.Errorf("the data directory is damaged or incomplete: %w; if it cannot be repaired, export from another node's directory or from a checkpoint", err)
	case damaged:
		return fmt.Errorf("the backup is damaged: %w; copy it again or use another one; keelstate-node debug checkpoint verify --help tells how to list all bad objects", err)
	case errors.Is(err, base.ErrNotFound) && len(s.dirs) == 0:
		return fmt.Errorf("the backup is missing or incomplete: %w; give a data directory, a checkpoint's or savepoint's URI, or CLUSTER/NUMBER with --object-store; "+
			"a copy must be a savepoint's whole folder or a cluster's whole folder", err)
	}
	return err
}
