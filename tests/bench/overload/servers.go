// Server processes, each in its own cgroup.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"groupcache.dev/benchmarks/launch"
)

type server struct {
	process *launch.Process
	cgroup  cgroup
}

type servers struct {
	millicores int
	logPrefix  string
	// abort ends the run when a server exits.
	abort   context.CancelCauseFunc
	running []server
}

func (s *servers) start(program string, arguments ...string) error {
	log, err := os.Create(fmt.Sprintf("%s-%d.log", s.logPrefix, len(s.running)))
	if err != nil {
		return err
	}
	defer log.Close()
	c, err := newCgroup()
	if err != nil {
		return err
	}
	// A node sizes its thread pool by the quota that it finds when it starts.
	command := exec.Command("sh", "-c", `echo $$ > "$0" && exec "$@"`, filepath.Join(c.path, "cgroup.procs"), program)
	command.Args = append(command.Args, arguments...)
	command.Stdout = log
	command.Stderr = log
	var process *launch.Process
	if err = c.limit(s.millicores); err == nil {
		process, err = launch.Start(command)
	}
	if err != nil {
		c.remove()
		return err
	}
	go func() {
		status := process.Wait()
		text, _ := os.ReadFile(log.Name())
		s.abort(fmt.Errorf("%s exited (%v):\n%s", program, status, text[max(0, len(text)-1000):]))
	}()
	s.running = append(s.running, server{process: process, cgroup: c})
	return nil
}

// withoutQuota runs a step that is not measured.
func (s *servers) withoutQuota(step func() error) error {
	return errors.Join(s.limit(0), step(), s.limit(s.millicores))
}

func (s *servers) limit(millicores int) error {
	for _, server := range s.running {
		if err := server.cgroup.limit(millicores); err != nil {
			return err
		}
	}
	return nil
}

func (s *servers) pids() []int {
	var pids []int
	for _, server := range s.running {
		pids = append(pids, server.process.PID())
	}
	return pids
}

func (s *servers) stop() {
	for _, server := range s.running {
		server.process.Kill()
		// Under the quota, closing its sockets would take seconds.
		_ = server.cgroup.limit(0)
		server.process.Wait()
		server.cgroup.remove()
	}
}
