package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// What the loads of clientsBench write.
const (
	clientKeys     = 10_000
	clientInFlight = 64
	clientBatch    = 100
	clientBytes    = 100
)

// measure runs a load in a process of the side's tree. The work "first" sets only Seconds: the time from the
// making of a client to the end of one batch, which reaches all leaders.
func (o *clientsBench) measure(ctx context.Context, load string, s clientSide) (r result, err error) {
	var cmd *exec.Cmd
	switch language, work, _ := strings.Cut(load, "-"); {
	case load == "go-first":
		return firstWriteInGo(ctx, s.endpoints)
	case language == "go":
		return o.measureGo(ctx, work, s)
	case language == "python":
		spec, _ := json.Marshal(map[string]any{"endpoints": s.endpoints, "work": work, "asyncio": work == "write",
			"in_flight": clientInFlight, "keys": clientKeys, "per": clientBatch, "value_bytes": clientBytes,
			"seconds": o.seconds.Seconds(), "warmup": 1, "metrics": s.metrics})
		cmd = exec.CommandContext(ctx, o.python, "-B", "-c", pythonLoad, string(spec))
		path := filepath.Join(s.tree, "clients/python/src")
		if s.metrics { // where the SDK is
			path += ":" + os.Getenv("PYTHONPATH")
		}
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+path)
	case language == "java":
		libraries, err := os.ReadFile("clients/java/target/classpath")
		if err != nil {
			return r, fmt.Errorf("%w; make bench-clients builds the Java client", err)
		}
		path := fmt.Sprintf("%s/clients/java/target/classes:clients/java/target/test-classes:%s", s.tree, libraries)
		cmd = exec.CommandContext(ctx, "java", "-cp", path, "io.keelstate.client.Load", s.endpoints, work,
			fmt.Sprint(o.seconds.Seconds()), fmt.Sprint(s.metrics))
	default:
		return r, fmt.Errorf("the load %q is not of go, python or java", load)
	}
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return r, fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return r, errors.Join(err, json.Unmarshal(out, &r))
}

func (o *clientsBench) measureGo(ctx context.Context, work string, s clientSide) (result, error) {
	file := filepath.Join(o.dir, "clients.json")
	defer func() { _ = os.Remove(file) }()
	cmd := exec.CommandContext(ctx, filepath.Join(s.tree, ".bench/ksbench"), "load", "--modes", "client",
		"--endpoints", s.endpoints, "--works", work, "--clients", fmt.Sprint(clientInFlight),
		"--keys", fmt.Sprint(clientKeys), "--time", o.seconds.String(), "--warmup", "500ms", "--json", file)
	if s.metrics {
		cmd.Args = append(cmd.Args, "--metrics")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return result{}, fmt.Errorf("%w: %s", err, out)
	}
	var r result
	line, err := os.ReadFile(file)
	if err = errors.Join(err, json.Unmarshal(line, &record{Load: &r})); r.Errors > 0 {
		err = errors.New(r.FirstError)
	}
	return r, err
}

func firstWriteInGo(ctx context.Context, endpoints string) (r result, err error) {
	begun := time.Now()
	client, err := (&common{endpoints: endpoints}).open(ctx)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, closeClient(client)) }()
	state, err := values(ctx, client)
	if err != nil {
		return r, err
	}
	b := client.Batch()
	for i := range clientBatch {
		b.Add(state.SetOp(fmt.Sprint("key-", i), make([]byte, clientBytes)))
	}
	_, err = b.Commit(ctx)
	return result{Seconds: time.Since(begun).Seconds()}, err
}
