// Network latency between callers and servers. It delays IP packets, because a TCP proxy would complete handshakes
// itself, and not every kernel has netem.

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Both addresses exist only in the benchmark's namespace. A packet to delayedHost returns as one from it, so callers
// that connect to it reach the servers on deviceHost.
const (
	device      = "delay0"
	deviceHost  = "192.0.2.1"
	delayedHost = "192.0.2.2"
)

const (
	mtu = 1500
	// Enough for a burst from all connections. The kernel drops further packets.
	maxQueuedPackets = 16384
)

type packet struct {
	data []byte
	due  time.Time
}

// startLatency moves the benchmark into a network namespace of its own, which ends with it, and relays packets there.
func startLatency(roundTrip time.Duration) error {
	if err := enterNamespace(); err != nil {
		return fmt.Errorf("creating a network namespace, which needs root: %w", err)
	}
	tun, err := openTUN()
	if err != nil {
		return fmt.Errorf("creating a TUN device: %w", err)
	}
	for _, arguments := range [][]string{
		{"link", "set", "lo", "up"},
		{"address", "add", deviceHost, "peer", delayedHost, "dev", device},
		{"link", "set", device, "mtu", fmt.Sprint(mtu), "txqueuelen", fmt.Sprint(maxQueuedPackets), "up"},
	} {
		if output, err := exec.Command("ip", arguments...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %v: %w: %s", arguments, err, output)
		}
	}
	packets := make(chan packet, maxQueuedPackets)
	go receivePackets(tun, packets, roundTrip/2)
	go returnPackets(tun, packets)
	return nil
}

// enterNamespace restarts the program, because a namespace applies only to the thread that creates it.
func enterNamespace() error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	// Only in a new namespace is even loopback down.
	if !slices.ContainsFunc(interfaces, func(i net.Interface) bool { return i.Flags&net.FlagUp != 0 }) {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

func openTUN() (*os.File, error) {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), device), nil
}

func receivePackets(tun *os.File, packets chan<- packet, delay time.Duration) {
	defer close(packets)
	buffer := make([]byte, mtu)
	for {
		length, err := tun.Read(buffer)
		if err != nil {
			warn("the packet relay has stopped: %v", err)
			return
		}
		if version := buffer[0] >> 4; version == 4 {
			packets <- packet{data: swapAddresses(buffer[:length]), due: time.Now().Add(delay)}
		}
	}
}

// swapAddresses returns a copy of an IPv4 packet. Its checksums stay valid, because they are sums.
func swapAddresses(data []byte) []byte {
	source := data[12:16]
	destination := data[16:20]
	return slices.Concat(data[:12], destination, source, data[20:])
}

func returnPackets(tun *os.File, packets <-chan packet) {
	for p := range packets {
		time.Sleep(time.Until(p.due))
		if _, err := tun.Write(p.data); err != nil {
			warn("the packet relay has stopped: %v", err)
			return
		}
	}
}

// dialAddresses returns where callers must connect to reach servers that listen at these addresses.
func dialAddresses(listeners []string) []string {
	var addresses []string
	for _, listener := range listeners {
		addresses = append(addresses, strings.Replace(listener, deviceHost, delayedHost, 1))
	}
	return addresses
}

// printListenerCounters prints what the kernel has done with connections since the namespace was created.
func printListenerCounters() {
	output, err := exec.Command("nstat", "-asz", "TcpPassiveOpens", "TcpExtListenOverflows", "TcpExtSyncookies*").Output()
	if err != nil {
		warn("nstat: %v", err)
	}
	fmt.Printf("%s", output)
}
