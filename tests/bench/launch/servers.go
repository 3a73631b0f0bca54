// The processes of one system under test.

package launch

import (
	"os"
	"os/exec"
	"time"
)

// Servers are measured and stopped together.
type Servers []*Process

// Start adds a server, which logs to this process's standard error.
func (s *Servers) Start(program string, arguments ...string) error {
	command := exec.Command(program, arguments...)
	command.Stderr = os.Stderr
	process, err := Start(command)
	if err == nil {
		*s = append(*s, process)
	}
	return err
}

// Stop kills the servers, and waits for them.
func (s Servers) Stop() {
	for _, process := range s {
		process.Kill()
	}
	for _, process := range s {
		process.Wait()
	}
}

// CPUTime returns what all servers have used.
func (s Servers) CPUTime() (time.Duration, error) {
	var sum time.Duration
	for _, process := range s {
		used, err := CPUTime(process.PID())
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}
