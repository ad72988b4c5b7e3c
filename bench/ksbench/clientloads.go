package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

const clientLoadDir = "bench/internal/clientload"

// clientLoad is a process that writes batches. Its arguments are an endpoint, the keys of a batch, and whether to
// record metrics. It prints the seconds from the making of its client to the end of one batch. Then it reads lines
// with a number of seconds, writes for that long, and prints its batches per second.
type clientLoad struct {
	firstWrite float64
	turns      io.WriteCloser
	results    *bufio.Scanner
	stop       func() error
}

func (o *clientsBench) startLoad(ctx context.Context, language string, s clientSide) (*clientLoad, error) {
	cmd, err := o.loadCommand(ctx, language, s)
	if err != nil {
		return nil, err
	}
	var stderr bytes.Buffer
	cmd.Args, cmd.Stderr = append(cmd.Args, s.endpoint, fmt.Sprint(o.batch), fmt.Sprint(s.metrics)), &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return nil, err
	}
	l := &clientLoad{turns: in, results: bufio.NewScanner(out), stop: sync.OnceValue(func() error {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			return fmt.Errorf("the %s load of the side %s: %w: %s", language, s.name, err, &stderr)
		}
		return nil
	})}
	if l.firstWrite, err = l.result(); err != nil {
		return nil, errors.Join(err, l.stop())
	}
	return l, nil
}

func (l *clientLoad) result() (float64, error) {
	if !l.results.Scan() {
		return 0, errors.New("a load has ended early")
	}
	return strconv.ParseFloat(l.results.Text(), 64)
}

func (l *clientLoad) rate(d time.Duration) (float64, error) {
	if _, err := fmt.Fprintln(l.turns, d.Seconds()); err != nil {
		return 0, err
	}
	return l.result()
}

// loadCommand runs this checkout's load with the client of the side's checkout.
func (o *clientsBench) loadCommand(ctx context.Context, language string, s clientSide) (*exec.Cmd, error) {
	switch language {
	case "go":
		source, err := filepath.Abs(clientLoadDir)
		if s.tree != "." {
			source = filepath.Join(source, "main.go")
		}
		cmd := exec.CommandContext(ctx, "go", "run", source)
		cmd.Dir = s.tree
		return cmd, err
	case "python":
		cmd := exec.CommandContext(ctx, o.python, "-B", filepath.Join(clientLoadDir, "load.py"))
		path := filepath.Join(s.tree, "clients/python/src")
		if s.metrics { // where the SDK is
			path += ":" + os.Getenv("PYTHONPATH")
		}
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+path)
		return cmd, nil
	case "java":
		libraries, err := os.ReadFile("clients/java/target/classpath")
		if err != nil {
			return nil, fmt.Errorf("%w; make bench-clients builds the Java client", err)
		}
		path := fmt.Sprintf("%s/clients/java/target/classes:clients/java/target/test-classes:%s", s.tree, libraries)
		return exec.CommandContext(ctx, "java", "-cp", path, "io.keelstate.client.Load"), nil
	}
	return nil, fmt.Errorf("there is no client %q; use go, python or java", language)
}
