//go:build packages && live

package packaging

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/procs"
)

// guest is Debian in QEMU, without a network device. It takes scripts on its second serial port.
type guest struct {
	dir     string
	qemu    *procs.Process
	scripts io.Writer
	answers *bufio.Reader
}

// newGuest makes a disk that has the two packages in /root, as old.deb and new.deb.
func newGuest(t *testing.T, oldDeb, newDeb string) *guest {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Fatalf("the virtual machine needs an amd64 host, not %s", runtime.GOARCH)
	}
	g := &guest{dir: t.TempDir()}
	run(t, "sh", "-ec", `cp -a "$2" "$1/tree"
		cp "$3" "$1/tree/root/old.deb"
		cp "$4" "$1/tree/root/new.deb"
		cp testdata/vm/agent.sh "$1/tree/root/"
		cp testdata/vm/agent.service "$1/tree/etc/systemd/system/"
		chroot "$1/tree" systemctl enable agent.service
		mke2fs -q -t ext4 -d "$1/tree" "$1/disk" 16G`, "sh", g.dir, debianTree(t, "vm"), oldDeb, newDeb)
	t.Cleanup(func() { g.qemu.Kill() })
	return g
}

// boot starts the machine under emulation, which needs no KVM. QEMU exits when the machine reboots.
func (g *guest) boot(t *testing.T) {
	t.Helper()
	cmd := exec.Command("qemu-system-x86_64", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot",
		"-accel", "tcg", "-smp", "2", "-m", "2G", "-drive", "file=disk,format=raw,if=virtio",
		"-kernel", "tree/vmlinuz", "-initrd", "tree/initrd.img", "-append", "root=/dev/vda rw console=ttyS0 panic=-1",
		"-serial", "file:console.log", "-serial", "stdio")
	cmd.Dir, cmd.Stderr = g.dir, os.Stderr
	answers, err := cmd.StdoutPipe()
	check(t, err)
	g.answers = bufio.NewReader(answers)
	g.scripts, err = cmd.StdinPipe()
	check(t, err)
	g.qemu, err = procs.Start(cmd)
	check(t, err)
	g.answer(t, "the boot")
}

// sh runs a bash script as root and returns its output. The test fails with the first command that does.
func (g *guest) sh(t *testing.T, script string) string {
	t.Helper()
	g.send(t, script)
	return g.answer(t, script)
}

func (g *guest) send(t *testing.T, script string) {
	t.Helper()
	_, err := fmt.Fprintln(g.scripts, base64.StdEncoding.EncodeToString([]byte(script)))
	check(t, err)
}

func (g *guest) answer(t *testing.T, what string) string {
	t.Helper()
	defer time.AfterFunc(patience, g.qemu.Kill).Stop()
	answer, err := g.answers.ReadString('\n')
	if err != nil {
		t.Fatalf("%s: the machine exited or was silent for %v: %v\n%s",
			what, patience, err, procs.Tail(g.dir+"/console.log", 3000))
	}
	code, encoded, _ := strings.Cut(answer, " ")
	out, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || code != "0" {
		t.Fatalf("%s: exit code %s, %v\n%s", what, code, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (g *guest) reboot(t *testing.T) {
	t.Helper()
	g.send(t, "systemctl reboot")
	eventually(t, "the machine has shut down", func() bool { return !g.qemu.Running() })
	check(t, g.qemu.Wait())
	g.boot(t)
}
