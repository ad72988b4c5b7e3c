package host

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
)

// staleMessage is how a node says that it refuses its data directory.
const staleMessage = "the data directory is an old copy or a clone"

// copyDisk holds the node's one copy. It is beside the node's disk, out of reach of
// that disk's faults.
func (n *Node) copyDisk() *Disk {
	return &Disk{Kind: DiskPlain, Dir: filepath.Join(filepath.Dir(n.Disk.Dir), "copy")}
}

// SaveCopy copies the data directory, replacing an earlier copy. A running node is
// paused meanwhile, so the copy is like a disk image.
func (n *Node) SaveCopy() error {
	err := n.Pause()
	if err == nil {
		err = replaceTree(n.copyDisk().DataDir(), n.Disk.DataDir())
	}
	return errors.Join(err, n.Resume())
}

// RestoreCopy durably replaces the data directory of a stopped node with its copy.
func (n *Node) RestoreCopy() error {
	if n.Running() {
		return fmt.Errorf("restoring the copy of %s: it is running", n.ID)
	}
	if err := replaceTree(n.Disk.DataDir(), n.copyDisk().DataDir()); err != nil {
		return err
	}
	return n.Disk.prepare()
}

// StartClone starts a second process of the node on its copy, at other ports. The
// clone is not part of the fleet: the caller must kill it.
func (n *Node) StartClone() (*Node, error) {
	ip, _, err := net.SplitHostPort(n.Raft)
	if err != nil {
		return nil, err
	}
	free, err := freePorts(4)
	if err != nil {
		return nil, err
	}
	clone := &Node{ID: n.ID, fleet: n.fleet, Disk: n.copyDisk(), LogFile: filepath.Join(n.fleet.opts.Dir, n.ID+"-clone.log")}
	for i, addr := range []*string{&clone.GRPC, &clone.Raft, &clone.Gossip, &clone.HTTP} {
		*addr = net.JoinHostPort(ip, free[i])
	}
	return clone, clone.Start()
}

// Said reports whether the node's latest process has logged a text.
func (n *Node) Said(text string) bool {
	log, err := os.ReadFile(n.LogFile)
	return err == nil && bytes.Contains(log[max(0, bytes.LastIndex(log, []byte("# start "))):], []byte(text))
}

// Refused reports whether the node has exited because its directory is an old copy
// or a clone.
func (n *Node) Refused() bool {
	code, _ := n.Ended()
	return n.isRefusal(code)
}

func (n *Node) isRefusal(exitCode int) bool { return exitCode == 1 && n.Said(staleMessage) }

// replaceTree leaves out the node's space reserve, which is large and holds nothing.
func replaceTree(to, from string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return fs.WalkDir(os.DirFS(from), ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil, path == "BALLAST":
		case e.IsDir():
			err = os.MkdirAll(filepath.Join(to, path), 0o755)
		default:
			err = copyFile(filepath.Join(to, path), filepath.Join(from, path))
		}
		if path != "." && errors.Is(err, fs.ErrNotExist) {
			return nil // a paused process still finishes its system calls
		}
		return err
	})
}

func copyFile(to, from string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	dst, err := os.Create(to)
	if err != nil {
		return errors.Join(err, src.Close())
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Close(), src.Close())
}
