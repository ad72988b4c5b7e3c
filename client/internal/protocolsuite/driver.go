package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// patience bounds every wait for the client. It is longer than the timeout of its calls.
const patience = 45 * time.Second

// driver is the process that runs the client under test.
type driver struct {
	cmd      *exec.Cmd
	input    io.WriteCloser
	output   *os.File
	answers  *bufio.Reader
	features []string

	mu  sync.Mutex
	log []byte // its standard error
}

func startDriver(command []string) (*driver, error) {
	output, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	d := &driver{cmd: exec.Command(command[0], command[1:]...), output: output, answers: bufio.NewReader(output)}
	d.cmd.Stdout, d.cmd.Stderr, d.cmd.WaitDelay = theirs, d, time.Second
	if d.input, err = d.cmd.StdinPipe(); err == nil {
		err = d.cmd.Start()
	}
	theirs.Close()
	if err != nil {
		output.Close()
		return nil, err
	}
	d.send("features")
	answer, err := d.receive()
	if d.features = strings.Fields(answer); err == nil && !d.has("ok") {
		err = fmt.Errorf("it answers %.100q to features", answer)
	}
	if err != nil {
		d.stop()
		return nil, fmt.Errorf("%w\n%s", err, d.logged())
	}
	return d, nil
}

func (d *driver) has(feature string) bool { return slices.Contains(d.features, feature) }

// send leaves it to receive to notice that the driver has exited.
func (d *driver) send(command string) { fmt.Fprintln(d.input, command) }

func (d *driver) receive() (string, error) {
	if err := d.output.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return "", err
	}
	line, err := d.answers.ReadString('\n')
	switch {
	case os.IsTimeout(err):
		return "", fmt.Errorf("no answer within %v; a driver must flush its output after each line", patience)
	case err != nil:
		return "", fmt.Errorf("the driver has exited or closed its output: %w", err)
	}
	return strings.TrimSpace(line), nil
}

// Write takes the driver's standard error.
func (d *driver) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log = append(d.log, p...)
	return len(p), nil
}

func (d *driver) logged() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return string(d.log)
}

func (d *driver) stop() {
	if d != nil {
		_ = d.input.Close() // asks it to exit
		defer time.AfterFunc(2*time.Second, func() { _ = d.cmd.Process.Kill() }).Stop()
		_ = d.cmd.Wait() // only its answers count
		d.output.Close()
	}
}
