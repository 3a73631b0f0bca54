// The values of keys, and the HTTP source that serves them.

package main

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const maxValueBytes = 1 << 20

// Values are parts of this. It is so long that they rarely overlap, and so do not compress.
var noise = func() []byte {
	random := make([]byte, 16<<20)
	rand.NewChaCha8([32]byte{}).Read(random)
	return random
}()

// parseKey returns the two numbers that a key starts with: the size of its value, and the duration of its load.
func parseKey(key string) (int, time.Duration) {
	var size, milliseconds int
	_, err := fmt.Sscanf(key, "%d-%d-", &size, &milliseconds)
	must(err)
	return size, time.Duration(milliseconds) * time.Millisecond
}

// valueOf returns the only value of a key, for the source and for Sets.
func valueOf(key string) []byte {
	size, _ := parseKey(key)
	start := int(crc32.ChecksumIEEE([]byte(key))) % (len(noise) - maxValueBytes)
	return noise[start : start+size]
}

func checkValue(key string, value []byte) error {
	if !bytes.Equal(value, valueOf(key)) {
		return fmt.Errorf("%w of %d bytes for %s", errWrongValue, len(value), key)
	}
	return nil
}

// serveSource serves /keys/KEY. /peak returns the highest number of concurrent loads since its last request.
func serveSource(address string) error {
	var mutex sync.Mutex
	var running, peak int
	add := func(loads int) {
		mutex.Lock()
		defer mutex.Unlock()
		running += loads
		peak = max(peak, running)
	}
	http.HandleFunc("/keys/{key}", func(w http.ResponseWriter, r *http.Request) {
		key := r.PathValue("key")
		_, duration := parseKey(key)
		add(1)
		select {
		case <-time.After(duration):
		case <-r.Context().Done():
		}
		// Before the response, upon which the node may start its next load.
		add(-1)
		value := valueOf(key)
		w.Header().Set("Content-Length", strconv.Itoa(len(value)))
		w.Write(value)
	})
	http.HandleFunc("/peak", func(w http.ResponseWriter, _ *http.Request) {
		mutex.Lock()
		defer mutex.Unlock()
		fmt.Fprint(w, peak)
		peak = 0
	})
	return http.ListenAndServe(address, nil)
}
