package mem

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keelstate/keelstate/engine"
)

var _ engine.FileChecker = (*store)(nil)

// CheckFiles implements engine.FileChecker.
func (s *store) CheckFiles() error {
	if _, err := s.root("checking files"); err != nil {
		return err
	}
	s.manifest.mu.Lock()
	durable := manifest{image: s.manifest.durable.image}
	s.manifest.mu.Unlock()
	names := []string{engine.MarkerFile, manifestFile}
	if durable.image != 0 {
		names = append(names, imageName(durable.image))
	}
	for _, name := range names {
		path := filepath.Join(s.dir, name)
		_, err := os.Stat(path)
		// A flush may have replaced the image since.
		if (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)) && s.manifestIs(&durable) {
			return corrupt("%s is missing", path)
		}
	}
	return nil
}
