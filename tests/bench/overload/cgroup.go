// CPU quotas and weights, with cgroup v1 or v2.

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

type cgroup struct {
	path string
	v1   bool
}

func rootCgroup() cgroup {
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.shares"); err == nil {
		return cgroup{path: "/sys/fs/cgroup/cpu", v1: true}
	}
	return cgroup{path: "/sys/fs/cgroup"}
}

// newCgroup creates a cgroup with 50 times the default weight, so that other work on the host takes little from it.
func newCgroup() (cgroup, error) {
	root := rootCgroup()
	path, err := os.MkdirTemp(root.path, "groupcache-overload-")
	if err != nil {
		return cgroup{}, fmt.Errorf("creating a cgroup, which needs root: %w", err)
	}
	c := cgroup{path: path, v1: root.v1}
	if c.v1 {
		err = c.write("cpu.shares", "51200")
	} else {
		err = c.write("cpu.weight", "5000")
	}
	if err != nil {
		c.remove()
	}
	return c, err
}

// limit sets the quota for the default period of 100 ms, which Kubernetes also uses. 0 removes it.
func (c cgroup) limit(millicores int) error {
	file := "cpu.max"
	unlimited := "max"
	if c.v1 {
		file = "cpu.cfs_quota_us"
		unlimited = "-1"
	}
	if millicores == 0 {
		return c.write(file, unlimited)
	}
	return c.write(file, strconv.Itoa(millicores*100))
}

func (c cgroup) join() error {
	return c.write("cgroup.procs", strconv.Itoa(os.Getpid()))
}

func (c cgroup) write(file, text string) error {
	return os.WriteFile(filepath.Join(c.path, file), []byte(text), 0)
}

func (c cgroup) remove() {
	if err := os.Remove(c.path); err != nil {
		warn("%v", err)
	}
}

func ownCgroup() (cgroup, error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return cgroup{}, err
	}
	root := rootCgroup()
	controller := ""
	if root.v1 {
		controller = "cpu"
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if slices.Contains(strings.Split(fields[1], ","), controller) {
			return cgroup{path: filepath.Join(root.path, fields[2]), v1: root.v1}, nil
		}
	}
	return cgroup{}, errors.New("this process is in no CPU cgroup")
}

// prioritizeSelf gives the callers the same weight as the servers, until leave is called.
func prioritizeSelf() (leave func(), err error) {
	previous, err := ownCgroup()
	if err != nil {
		return nil, err
	}
	c, err := newCgroup()
	if err != nil {
		return nil, err
	}
	if err := c.join(); err != nil {
		c.remove()
		return nil, err
	}
	return func() {
		if err := previous.join(); err != nil {
			warn("%v", err)
		}
		c.remove()
	}, nil
}
