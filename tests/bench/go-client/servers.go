// Server processes and their CPU time.

package main

import (
	"os"
	"os/exec"

	"groupcache.dev/benchmarks/launch"
)

type servers struct {
	processes []*launch.Process
}

func (s *servers) start(program string, arguments ...string) {
	command := exec.Command(program, arguments...)
	command.Stderr = os.Stderr
	s.processes = append(s.processes, must(launch.Start(command)))
}

func (s *servers) stop() {
	for _, process := range s.processes {
		process.Kill()
	}
	for _, process := range s.processes {
		process.Wait()
	}
}

func (s *servers) cpuMicros() float64 {
	sum := 0.0
	for _, process := range s.processes {
		sum += cpuMicros(process.PID())
	}
	return sum
}

func cpuMicros(pid int) float64 {
	return must(launch.CPUTime(pid)).Seconds() * 1e6
}
