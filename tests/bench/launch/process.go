// Package launch starts the servers of the Go benchmarks on this host. It needs Linux.
package launch

import (
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A Process runs until it is stopped, or the thread that started it exits.
type Process struct {
	command *exec.Cmd
	exited  chan struct{}
}

// Start runs the command in the background.
func Start(command *exec.Cmd) (*Process, error) {
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		return nil, err
	}
	p := &Process{command: command, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = command.Wait() // The status is in ProcessState.
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int {
	return p.command.Process.Pid
}

// Kill does not wait for the process to exit.
func (p *Process) Kill() {
	_ = p.command.Process.Kill() // It may have exited already.
}

// Wait returns a description of the exit status.
func (p *Process) Wait() string {
	<-p.exited
	return p.command.ProcessState.String()
}

// CPUTime returns what all threads of a running process have used.
func CPUTime(pid int) (time.Duration, error) {
	// As clock_getcpuclockid(3) computes it. /proc counts only in steps of 10 ms.
	clock := int32(^pid<<3 | 2)
	var used unix.Timespec
	err := unix.ClockGettime(clock, &used)
	return time.Duration(used.Nano()), err
}
