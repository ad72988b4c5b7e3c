//go:build compat

package compat

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"testing"
)

// The examples import two internal packages, which no outside program could. They get
// the baseline's copies as packages of their own; all else comes from this tree.
func TestCompatOldExamplesCompile(t *testing.T) {
	EachReleased(t, func(t *testing.T, b Baseline) {
		if b.ClusterVersion >= 3 {
			compileExamples(t, b)
		}
	})
}

func compileExamples(t *testing.T, b Baseline) {
	own := []string{"examples", "internal/buildinfo", "internal/csvio"}
	old := os.DirFS("../../.deps/baseline-" + b.Commit)
	files := map[string][]byte{}
	for _, dir := range own {
		err := fs.WalkDir(old, dir, func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			files[name], err = fs.ReadFile(old, name)
			for _, pkg := range own {
				files[name] = bytes.ReplaceAll(files[name], []byte(path.Join(module, pkg)), []byte(path.Join(outside, pkg)))
			}
			return err
		})
		if err != nil {
			t.Fatalf("%v; run build/baseline.sh", err)
		}
	}
	compileOutside(t, files)
}
