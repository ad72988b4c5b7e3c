package rocks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

var _ engine.FileChecker = (*Store)(nil)

// CheckFiles implements engine.FileChecker.
func (s *Store) CheckFiles() error {
	names, manifestBytes, err := s.liveFiles()
	if err != nil {
		return err
	}
	for _, name := range append(names, engine.MarkerFile) {
		path := filepath.Join(s.dir, name)
		info, err := os.Stat(path)
		switch missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR); {
		case strings.HasPrefix(name, "OPTIONS-"): // opening does not read it
		case missing && (name == engine.MarkerFile || !s.gone(name)):
			return fmt.Errorf("%s is missing: %w", path, base.ErrCorrupt)
		case err == nil && strings.HasPrefix(name, "MANIFEST-") && info.Size() < manifestBytes && !s.gone(name):
			return fmt.Errorf("%s has %d of %d bytes: %w", path, info.Size(), manifestBytes, base.ErrCorrupt)
		}
	}
	return nil
}
