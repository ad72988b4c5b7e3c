//go:build linux

package faultfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestCrashDropsWhatWasNotSynced is FF1 and FF2 through the kernel.
func TestCrashDropsWhatWasNotSynced(t *testing.T) {
	fs := mounted(t, Options{})
	a := put(t, fs.file("a"), "one")
	must(t, a.Sync())
	put(t, fs.file("no name"), "synced, but its directory is not")
	syncDir(t, fs.Mountpoint())
	_, err := a.WriteAt([]byte("TWO, and longer"), 0)
	must(t, err)
	b := put(t, fs.file("b"), "contents, no name")
	must(t, b.Sync())
	must(t, os.Mkdir(fs.file("dir"), 0o755))
	must(t, os.Rename(fs.file("no name"), fs.file("renamed")))
	if got := content(t, fs.file("a")); got != "TWO, and longer" {
		t.Fatalf("before the crash: %q", got)
	}
	r := crash(t, fs, DropAll, 1)
	if r.Files != 2 || r.NamesDropped != 3 || r.NamesKept != 0 || r.BytesKept != 0 {
		t.Errorf("report: %s", r)
	}
	for name, want := range map[string]string{"a": "one", "b": "<none>", "no name": "", "renamed": "<none>", "dir": "<none>"} {
		if got := content(t, fs.file(name)); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if _, err := a.ReadAt(make([]byte, 1), 0); !errors.Is(err, syscall.EIO) { // FF5
		t.Errorf("a handle of before the crash reads: %v", err)
	}
	c := put(t, fs.file("a"), "new life")
	must(t, unix.Fdatasync(int(c.Fd())))
	crash(t, fs, DropAll, 2)
	if got := content(t, fs.file("a")); got != "new life" {
		t.Errorf("after the second crash: %q", got)
	}
}

// mapped reads a mapping of a file on our own disk in a system call. Go does not
// know of a thread that waits for a page: it holds its processor, and with the
// world about to stop nobody would serve the page, for ever.
func mapped(t *testing.T, m []byte) []byte {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	_, err = w.Write(m) // less than a pipe holds
	must(t, errors.Join(err, w.Close()))
	b, err := io.ReadAll(r)
	must(t, err)
	return b
}

// TestCallsOfDatabases makes the calls that RocksDB and the raft log make.
func TestCallsOfDatabases(t *testing.T) {
	fs := mounted(t, Options{})
	f := put(t, fs.file("log"), strings.Repeat("x", 5000))
	fd := int(f.Fd())
	must(t, unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, 1<<20))
	must(t, unix.Fallocate(fd, 0, 0, 1<<19))
	if st, err := f.Stat(); err != nil || st.Size() != 1<<19 {
		t.Errorf("size after fallocate: %v %v", st.Size(), err)
	}
	must(t, unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE|unix.FALLOC_FL_PUNCH_HOLE, 0, 4096))
	if b := content(t, fs.file("log")); b[4095] != 0 || b[4096] != 'x' || b[5000] != 0 {
		t.Error("the hole is not where it was punched")
	}
	must(t, unix.SyncFileRange(fd, 0, 4096, unix.SYNC_FILE_RANGE_WRITE))
	must(t, unix.Fdatasync(fd))
	must(t, os.Link(fs.file("log"), fs.file("checkpoint")))
	var st unix.Stat_t
	must(t, unix.Stat(fs.file("checkpoint"), &st))
	if st.Nlink != 2 {
		t.Errorf("%d names of a linked file", st.Nlink)
	}
	must(t, unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB))
	other := put(t, fs.file("log"), "y")
	if err := unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
		t.Errorf("locked twice: %v", err)
	}
	for _, flags := range []int{unix.MAP_PRIVATE, unix.MAP_SHARED} {
		m, err := unix.Mmap(fd, 0, 8192, unix.PROT_READ, flags)
		if err != nil {
			t.Errorf("mmap %d: %v", flags, err)
			continue
		}
		if b := mapped(t, m); b[0] != 'y' || b[4200] != 'x' {
			t.Error("a mapping reads something else")
		}
		must(t, unix.Munmap(m))
	}
	direct, err := os.OpenFile(fs.file("direct"), os.O_CREATE|os.O_RDWR|unix.O_DIRECT, 0o644)
	must(t, err)
	defer direct.Close()
	m, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	must(t, err)
	copy(m, "direct")
	_, err = direct.Write(m)
	must(t, err)
	if got := content(t, fs.file("direct")); got != string(m) {
		t.Error("an O_DIRECT write is not there")
	}
	must(t, unix.Munmap(m))
	must(t, os.Remove(fs.file("log")))
	if _, err := other.ReadAt(make([]byte, 1), 0); err != nil {
		t.Errorf("reading a removed open file: %v", err)
	}
	var sfs unix.Statfs_t
	must(t, unix.Statfs(fs.Mountpoint(), &sfs))
	if sfs.Blocks*uint64(sfs.Bsize) != 64<<30 {
		t.Errorf("%d blocks of %d", sfs.Blocks, sfs.Bsize)
	}
	must(t, os.RemoveAll(fs.file("direct")))
	names, err := os.ReadDir(fs.Mountpoint())
	if err != nil || len(names) != 1 || names[0].Name() != "checkpoint" {
		t.Errorf("left: %v %v", names, err)
	}
}

func TestFaults(t *testing.T) {
	fs := mounted(t, Options{})
	f := put(t, fs.file("db.log"), "abc")
	inject := func(r Rule) int {
		t.Helper()
		id, err := fs.Inject(r)
		must(t, err)
		return id
	}
	t.Run("the third write fails once", func(t *testing.T) {
		id := inject(Rule{Ops: []Op{OpWrite}, Path: "*.log", Skip: 2, Count: 1, Errno: "EIO"})
		for i := range 5 {
			_, err := f.WriteAt([]byte("abc"), 0)
			if failed := errors.Is(err, syscall.EIO); failed != (i == 2) || err != nil && !failed {
				t.Errorf("write %d: %v", i, err)
			}
		}
		if hits, _ := fs.Remove(id); hits != 1 {
			t.Errorf("%d hits", hits)
		}
	})
	t.Run("other paths pass", func(t *testing.T) {
		id := inject(Rule{Path: "*.sst", Errno: "EIO"})
		defer fs.Remove(id)
		if _, err := f.WriteAt([]byte("abc"), 0); err != nil {
			t.Error(err)
		}
	})
	t.Run("reads flip", func(t *testing.T) {
		id := inject(Rule{Path: "db.log", Flip: &Flip{Offset: 1, Bit: 0}})
		if got := content(t, fs.file("db.log")); got != "acc" {
			t.Errorf("read %q", got)
		}
		_, _ = fs.Remove(id)
		if got := content(t, fs.file("db.log")); got != "abc" {
			t.Errorf("read %q after the fault", got)
		}
		must(t, fs.FlipStored("db.log", Flip{Offset: 1, Bit: 0}))
		if got := content(t, fs.file("db.log")); got != "acc" {
			t.Errorf("read %q after a flip of what is stored", got)
		}
	})
	t.Run("reads and opens fail", func(t *testing.T) {
		id := inject(Rule{Ops: []Op{OpRead, OpOpen}, Errno: "EIO"})
		if _, err := os.ReadFile(fs.file("db.log")); !errors.Is(err, syscall.EIO) {
			t.Errorf("open: %v", err)
		}
		if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, syscall.EIO) {
			t.Errorf("read: %v", err)
		}
		_, _ = fs.Remove(id)
	})
	t.Run("a delay delays", func(t *testing.T) {
		id := inject(Rule{Ops: []Op{OpSync}, Delay: 50 * time.Millisecond})
		defer fs.Remove(id)
		began := time.Now()
		must(t, f.Sync())
		if took := time.Since(began); took < 50*time.Millisecond {
			t.Errorf("a delayed fsync took %s", took)
		}
	})
	t.Run("a stall holds until it is removed", func(t *testing.T) {
		id := inject(Rule{Ops: []Op{OpSync}, Stall: true})
		done := make(chan error, 1)
		go func() { done <- f.Sync() }()
		waitStalled(t, fs, 1)
		select {
		case err := <-done:
			t.Errorf("the fsync ended: %v", err)
		default:
		}
		_, _ = fs.Remove(id)
		must(t, <-done)
	})
	t.Run("aborted stalls give EIO", func(t *testing.T) {
		id := inject(Rule{Ops: []Op{OpSync}, Stall: true})
		defer fs.Remove(id)
		done := make(chan error, 1)
		go func() { done <- f.Sync() }()
		waitStalled(t, fs, 1)
		must(t, fs.AbortStalled())
		if err := <-done; !errors.Is(err, syscall.EIO) {
			t.Errorf("an aborted fsync: %v", err)
		}
	})
	t.Run("rules are checked", func(t *testing.T) {
		for _, r := range []Rule{{}, {Errno: "EWHAT"}, {Errno: "EIO", Lie: true}, {Ops: []Op{"dance"}, Stall: true}, {Errno: "EIO", Count: -1},
			{Flip: &Flip{Bit: 8}}} {
			if _, err := fs.Inject(r); err == nil {
				t.Errorf("accepted: %+v", r)
			}
		}
	})
}

// waitStalled waits until so many calls are stalled.
func waitStalled(t *testing.T, fs *FS, want int) {
	t.Helper()
	deadline := time.Now().Add(10 * time.Second)
	for time.Now().Before(deadline) {
		if s, _ := fs.Stats(); s.Stalled >= want {
			return
		}
	}
	t.Fatal("nothing stalls")
}

// TestQuota: a full disk refuses what needs space, and only that.
func TestQuota(t *testing.T) {
	fs := mounted(t, Options{Capacity: 1 << 20})
	f := put(t, fs.file("f"), strings.Repeat("x", 1<<19))
	g := put(t, fs.file("g"), "")
	if _, err := g.Write(make([]byte, 1<<20)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("writing over the capacity: %v", err)
	}
	if err := unix.Fallocate(int(g.Fd()), 0, 0, 1<<20); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("allocating over the capacity: %v", err)
	}
	must(t, fs.SetCapacity(1<<19))
	if _, err := f.WriteAt([]byte("overwrite"), 0); err != nil {
		t.Errorf("overwriting on a full disk: %v", err)
	}
	if _, err := g.WriteAt([]byte("new"), 0); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("writing on a full disk: %v", err)
	}
	must(t, os.Remove(fs.file("f")))
	must(t, f.Close())
	deadline := time.Now().Add(10 * time.Second) // the kernel releases behind our back
	for _, err := g.WriteAt([]byte("new"), 0); err != nil; _, err = g.WriteAt([]byte("new"), 0) {
		if time.Now().After(deadline) {
			t.Fatalf("no space after a removal: %v", err)
		}
	}
	must(t, fs.SetCapacity(0))
	if _, err := g.WriteAt(make([]byte, 1<<19), 0); err != nil {
		t.Error(err)
	}
}

// TestCrashAfterLies: a lying fsync keeps nothing, and a failed one loses what it
// covered even if the next succeeds (FF4).
func TestCrashAfterLies(t *testing.T) {
	fs := mounted(t, Options{})
	f := put(t, fs.file("f"), "base")
	must(t, f.Sync())
	syncDir(t, fs.Mountpoint())
	id, err := fs.Inject(Rule{Lie: true})
	must(t, err)
	_, err = f.WriteAt([]byte("lie!"), 0)
	must(t, err)
	must(t, f.Sync())
	must(t, os.Mkdir(fs.file("d"), 0o755))
	syncDir(t, fs.Mountpoint())
	if hits, _ := fs.Remove(id); hits != 2 {
		t.Errorf("%d lies", hits)
	}
	crash(t, fs, DropAll, 1)
	if got := content(t, fs.file("f")); got != "base" {
		t.Errorf("after lies: %q", got)
	}
	if _, err := os.Stat(fs.file("d")); !os.IsNotExist(err) {
		t.Errorf("a directory that was not synced: %v", err)
	}

	f = put(t, fs.file("f"), "FAIL and grow")
	_, err = fs.Inject(Rule{Ops: []Op{OpSync}, Count: 1, Errno: "EIO"})
	must(t, err)
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("a failing fsync: %v", err)
	}
	_, err = f.WriteAt([]byte("xy"), 1)
	must(t, err)
	must(t, f.Sync())
	crash(t, fs, DropAll, 1)
	if got, want := content(t, fs.file("f")), "bxye"+strings.Repeat("\x00", 9); got != want {
		t.Errorf("after a failed fsync: %q, want %q", got, want)
	}
}

// A bit that was flipped where it is stored stays so over a crash, also where what
// was not synced lay over it.
func TestFlipStaysOverACrash(t *testing.T) {
	for _, mode := range []CrashMode{DropAll, KeepPrefix, KeepSubset} {
		d, err := newDisk(filepath.Join(t.TempDir(), "objects"), 1<<30, 1<<30)
		must(t, err)
		n, err := d.create(d.mu.root, "f", false, 0o644)
		must(t, err)
		must(t, d.write(n, []byte("abcdef"), 0))
		d.syncAll()
		must(t, d.write(n, []byte("XY"), 1))
		for _, at := range []int64{1, 4} {
			must(t, n.flipStored(at, 0))
		}
		_, err = d.crash(mode, 1, func() {})
		must(t, err)
		got := make([]byte, 6)
		_, err = n.file.ReadAt(got, 0)
		must(t, err)
		if got[1] != 'b'^1 && got[1] != 'X'^1 || got[4] != 'e'^1 {
			t.Errorf("%s: a flip is gone: %q", mode, got)
		}
		d.closeObjects()
	}
}

// TestControl: what is done to a mount while it is used is done, and counted.
func TestControl(t *testing.T) {
	fs := mounted(t, Options{})
	f := put(t, fs.file("f"), "abc")
	id, err := fs.Inject(Rule{Ops: []Op{OpSync}, Errno: "EIO", Count: 1})
	must(t, err)
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("fsync: %v", err)
	}
	if n, err := fs.Hits(id); n != 1 || err != nil {
		t.Errorf("hits: %d %v", n, err)
	}
	if n, err := fs.Remove(id); n != 1 || err != nil {
		t.Errorf("hits: %d %v", n, err)
	}
	must(t, fs.FlipStored("f", Flip{Offset: 0, Bit: 5}))
	if err := fs.FlipStored("nowhere", Flip{}); err == nil {
		t.Error("a flip in no file")
	}
	if got := content(t, fs.file("f")); got != "Abc" {
		t.Errorf("read %q", got)
	}
	must(t, fs.SetCapacity(1<<20))
	must(t, fs.AbortStalled())
	must(t, fs.ClearFaults())
	must(t, fs.SyncAll())
	if r := crash(t, fs, DropAll, 7); r.Seed != 7 || r.Files != 1 { // the failed fsync (FF4)
		t.Errorf("crash: %s", r)
	}
	if st, err := fs.Stats(); err != nil || st.Crashes != 1 || st.Capacity != 1<<20 || st.Used != 4096 {
		t.Errorf("stats: %+v %v", st, err)
	}
	if _, err := fs.Crash("softly", 1); err == nil {
		t.Error("an unknown mode")
	}
}

// TestTreeOutlivesTheMount: Close lays out plain files, Mount takes them in, and
// a mount in use goes away all the same.
func TestTreeOutlivesTheMount(t *testing.T) {
	fs := mounted(t, Options{})
	must(t, os.MkdirAll(fs.file("d/e"), 0o750))
	f := put(t, fs.file("d/e/f"), "kept")
	must(t, os.Link(fs.file("d/e/f"), fs.file("d/g")))
	id, err := fs.Inject(Rule{Ops: []Op{OpSync}, Stall: true})
	must(t, err)
	done := make(chan error, 1)
	go func() { done <- f.Sync() }()
	waitStalled(t, fs, 1)
	_ = id
	must(t, fs.Close()) // while f is open, and a call hangs
	<-done
	tree := filepath.Join(fs.opts.Backing, "tree")
	if got := content(t, filepath.Join(tree, "d/e/f")); got != "kept" {
		t.Errorf("laid out: %q", got)
	}
	again := mounted(t, fs.opts)
	g := put(t, again.file("d/g"), "KEPT")
	must(t, g.Sync())
	crash(t, again, DropAll, 1)
	if got := content(t, again.file("d/e/f")); got != "KEPT" {
		t.Errorf("by the other name: %q", got)
	}
	st, _ := again.Stats()
	if st.Used != 4096 {
		t.Errorf("%d bytes in use", st.Used)
	}
	table, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	if n := bytes.Count(table, []byte(fs.Mountpoint()+" ")); n != 1 {
		t.Errorf("%d mounts at one place", n)
	}
}

// A process that is started while something is mounted does not get the
// descriptor of the mount: it could not die with the server.
func TestDescriptorsStayHere(t *testing.T) {
	mounted(t, Options{})
	out, err := exec.Command("ls", "-l", "/proc/self/fd").CombinedOutput()
	must(t, err)
	if strings.Contains(string(out), "/dev/fuse") {
		t.Errorf("a child has\n%s", out)
	}
}

// A container that starts during a run gets a copy of every mount.
func TestCloseDoesNotWaitForAnotherMountNamespace(t *testing.T) {
	fs := mounted(t, Options{})
	other := exec.Command("cat")
	other.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	stdin, err := other.StdinPipe()
	must(t, err)
	must(t, other.Start())
	closed := fs.Close()
	must(t, errors.Join(closed, stdin.Close(), other.Wait()))
}

// A harness in a container sees copies of the mounts of a run outside it, but not that run's process.
func TestSweepingACopyLeavesTheServer(t *testing.T) {
	fs := mounted(t, Options{})
	copied := t.TempDir()
	must(t, unix.Mount(fs.Mountpoint(), copied, "", unix.MS_BIND, ""))
	must(t, abandon(copied))
	must(t, os.WriteFile(filepath.Join(fs.Mountpoint(), "file"), []byte("data"), 0o644))
	if _, err := os.Stat(filepath.Join(copied, "file")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the copy is still mounted: %v", err)
	}
}

// A sweep by somebody who may not signal the server takes it for alive.
func TestSweepOfAnotherUser(t *testing.T) {
	mounted(t, Options{}) // or there are no rights for this test
	dir := t.TempDir()
	if err := unix.Mount(fsName+"1", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	done := make(chan string)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with its user
		const nobody = 65534
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, nobody, nobody, nobody); errno != 0 {
			done <- dir + ": " + errno.Error()
			return
		}
		done <- fmt.Sprint(Sweep())
	}()
	if got := <-done; strings.Contains(got, dir) {
		t.Errorf("the mount of a living server was to be swept: %s", got)
	}
}
