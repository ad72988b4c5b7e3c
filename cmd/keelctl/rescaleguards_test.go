package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// typing returns a terminal at which a line has been typed.
func typing(t *testing.T, line string) *os.File {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { _ = keyboard.Close() })
	check(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	check(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { _ = terminal.Close() })
	_, err = keyboard.WriteString(line + "\n")
	check(err)
	return terminal
}

func runWith(t *testing.T, c *cluster.Cluster, line string, stdin io.Reader, stderr io.Writer) int {
	return run(t.Context(), strings.Fields(line+" --timeout 1m --endpoints "+c.Endpoints()[0]), environment{
		stdin: stdin, stdout: io.Discard, stderr: stderr, patience: time.Minute,
		getenv: func(string) (string, bool) { return "", false }})
}

func TestLoweringTheReplicationAsksAtATerminal(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 3})
	for _, step := range []struct {
		replicas, typed string
		code            int
		asks            bool
	}{{"1", "no", exitUsage, true}, {"3", "no", exitDone, false}, {"2", "2", exitDone, true}} {
		var stderr bytes.Buffer
		code := runWith(t, c, "cluster set-replication "+step.replicas, typing(t, step.typed), &stderr)
		if code != step.code || strings.Contains(stderr.String(), "to continue") != step.asks ||
			step.replicas == "3" && !strings.Contains(stderr.String(), "already 3") {
			t.Fatalf("%+v: exit %d\n%s", step, code, &stderr)
		}
	}
}

func TestReplaceWaitsForANodeThatIsStarting(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 3})
	c.Stop(2)
	c.Nodes().Wipe(2)
	var printed []byte
	var start sync.Once
	code := runWith(t, c, "node replace n3 --yes", strings.NewReader(""), writerFunc(func(p []byte) (int, error) {
		if printed = append(printed, p...); bytes.Contains(p, []byte("waiting, because node n3")) {
			start.Do(func() { c.Start(2) })
		}
		return len(p), nil
	}))
	if code != exitDone {
		t.Fatalf("exit %d\n%s", code, printed)
	}
}
