package procs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

// childAttr is nil on systems that cannot tie a child's life to its parent's.
var childAttr *syscall.SysProcAttr

// Process is a child process. On Linux it dies with this process. For Running,
// Signal, Kill and Stop, a nil Process is one that has exited.
type Process struct {
	// Cmd.ProcessState may be read once Done is closed.
	Cmd *exec.Cmd

	log  string
	done chan struct{}
	err  error
}

// Start starts a command. The caller must not call cmd.Wait.
func Start(cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = childAttr
	p := &Process{Cmd: cmd, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(p.done)
		// Linux kills the child when the thread that started it exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// StartLogged starts a command and appends its output to the file log.
func StartLogged(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	p, err := Start(cmd)
	if err == nil {
		p.log = log
	}
	return p, err
}

// Run starts a command and waits for it.
func Run(cmd *exec.Cmd) error {
	p, err := Start(cmd)
	if err != nil {
		return err
	}
	return p.Wait()
}

// Build compiles a program of this module, such as "cmd/node", to the file out.
// It omits debugger information, which is slow to link. Stack traces are unaffected.
//
// If KEELSTATE_BINARIES names a directory, out is a link to the file of the same name
// there, so the test processes of one run link each program once.
func Build(out, pkg string, flags ...string) error {
	if dir := os.Getenv("KEELSTATE_BINARIES"); dir != "" {
		shared := filepath.Join(dir, filepath.Base(out))
		lock, err := os.Create(shared + ".lock")
		if err != nil {
			return err
		}
		defer lock.Close()
		if err := errors.Join(syscall.Flock(int(lock.Fd()), syscall.LOCK_EX), os.Symlink(shared, out)); err != nil {
			return err
		}
		out = shared // go build leaves it alone if it is up to date
	}
	args := append([]string{"build", "-ldflags=-w", "-o", out}, flags...)
	if text, err := exec.Command("go", append(args, "github.com/keelstate/keelstate/"+pkg)...).CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w: %s", pkg, err, text)
	}
	return nil
}

// Done is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait returns the result of exec.Cmd.Wait. It may be called more than once.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Running reports whether the process is alive. A paused process is.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends a signal, unless the process has exited. For SIGSTOP it waits until the process has stopped.
func (p *Process) Signal(s syscall.Signal) {
	if p != nil {
		_ = p.Cmd.Process.Signal(s) // fails only after the exit
		if s == syscall.SIGSTOP {
			p.awaitStop()
		}
	}
}

// awaitStop is needed because the other threads run on until the main one leaves a call such as fsync.
// Without /proc it returns at once.
func (p *Process) awaitStop() {
	for tick, deadline := time.Tick(time.Millisecond), time.After(time.Minute); ; {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Cmd.Process.Pid))
		if err != nil || bytes.Contains(stat, []byte(") T ")) {
			return
		}
		select {
		case <-tick:
		case <-p.done:
			return
		case <-deadline:
			return
		}
	}
}

// Pause sends SIGSTOP.
func (p *Process) Pause() { p.Signal(syscall.SIGSTOP) }

// Resume sends SIGCONT.
func (p *Process) Resume() { p.Signal(syscall.SIGCONT) }

// Kill sends SIGKILL and waits for the exit.
func (p *Process) Kill() {
	if p != nil {
		p.Signal(syscall.SIGKILL)
		<-p.done
	}
}

// Stop sends SIGTERM and waits for the exit. After grace it kills the process.
func (p *Process) Stop(grace time.Duration) {
	if p == nil {
		return
	}
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
	case <-time.After(grace):
		p.Kill()
	}
}

// WaitListening waits up to a minute until addr accepts connections. It fails at
// once if the process exits.
func (p *Process) WaitListening(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var d net.Dialer
	for {
		if conn, err := d.DialContext(ctx, "tcp", addr); err == nil {
			return conn.Close()
		}
		select {
		case <-p.done:
			return fmt.Errorf("%s exited (%v): %s", p.Cmd.Path, p.Cmd.ProcessState, Tail(p.log, 600))
		case <-ctx.Done():
			return fmt.Errorf("%s does not listen on %s: %w: %s", p.Cmd.Path, addr, ctx.Err(), Tail(p.log, 600))
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Tail returns the last n bytes of a log file, or why it cannot be read.
func Tail(log string, n int) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	return string(bytes.TrimSpace(text[max(len(text)-n, 0):]))
}
