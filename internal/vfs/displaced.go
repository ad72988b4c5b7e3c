package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Displaced says whether path no longer leads to a file, lock or directory that was opened by it.
// It is false if that cannot be told, as for one that is not the operating system's.
func Displaced(open any, path string) bool {
	f, ok := open.(interface{ Stat() (fs.FileInfo, error) })
	if !ok {
		return false
	}
	named, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	}
	own, err := f.Stat()
	return err == nil && !os.SameFile(own, named)
}

// Unlinked says whether an open file, lock or directory is known to have no name left.
func Unlinked(open any) bool {
	f, ok := open.(interface{ Stat() (fs.FileInfo, error) })
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 0
}
