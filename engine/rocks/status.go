package rocks

import (
	"context"
	"errors"
	"strings"
	"syscall"

	"github.com/keelstate/keelstate/internal/base"
)

const ioError = "IO error: "

var errBadFile = errors.Join(base.ErrCorrupt, base.ErrBadFile)

// statusClasses maps RocksDB statuses to error classes; the first match wins. The
// C API gives only a status's text, which starts with its code and subcode. The
// rest can hold any path, so only the start is compared.
var statusClasses = []struct {
	prefix string
	class  error
}{
	{"Corruption: ", errBadFile},
	{ioError + "No space left on device", errors.Join(base.ErrDiskFailed, syscall.ENOSPC)},
	// RocksDB opens only files that its own files name, so a missing one is corruption.
	{ioError + "No such file or directory", errBadFile},
	{"NotFound: No such file or directory", errBadFile},
	{ioError + "lock hold by current process", base.ErrConflict},
	{ioError + "While lock file", base.ErrConflict},
	{ioError, base.ErrDiskFailed},
	{"Shutdown in progress: ", base.ErrClosed},
	{"Result incomplete: Manual compaction paused", base.ErrClosed},
	{"Result incomplete: ", context.Canceled},
	{"Column family dropped: ", base.ErrNotFound},
	{"Invalid argument: ", base.ErrInvalid},
	{"Not implemented: ", base.ErrUnsupported},
}

// errnos are limits of the process, and a disk that fails. An I/O error ends with the text of its errno.
var errnos = []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EFBIG, syscall.EIO}

func classOf(status string) error {
	for _, errno := range errnos {
		if strings.HasPrefix(status, ioError) && strings.HasSuffix(strings.ToLower(status), ": "+errno.Error()) {
			return errors.Join(base.ErrDiskFailed, errno) // the store has stopped all the same
		}
	}
	for _, c := range statusClasses {
		if strings.HasPrefix(status, c.prefix) {
			return c.class
		}
	}
	return base.ErrInternal
}

// classify gives an error of grocksdb its class. It passes nil through.
func classify(err error) error {
	if err == nil {
		return nil
	}
	return &nativeError{message: err.Error(), cause: classOf(err.Error())}
}
