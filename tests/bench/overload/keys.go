// Keys, their values and their popularity.

package main

import (
	"bytes"
	"math"
	"math/rand/v2"
	"sort"
	"strconv"
)

const valueBytes = 1000

func numberedKeys(prefix string, count int) []string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = prefix + strconv.Itoa(i)
	}
	return keys
}

func valueOf(key string) []byte {
	value := bytes.Repeat([]byte{'.'}, valueBytes)
	copy(value, key)
	return value
}

// checkValue detects replies that were mixed up, as after a refusal in a pipeline.
func checkValue(r request, value []byte) outcome {
	if r.operation == get && (len(value) != valueBytes || !bytes.HasPrefix(value, []byte(r.key+"."))) {
		return wrongValue
	}
	return succeeded
}

// distribution is a Zipf distribution. That of math/rand needs an exponent above 1.
type distribution struct {
	keys       []string
	cumulative []float64
}

func newDistribution(keys []string, exponent float64) distribution {
	d := distribution{keys: keys}
	sum := 0.0
	for rank := range keys {
		sum += math.Pow(float64(rank+1), -exponent)
		d.cumulative = append(d.cumulative, sum)
	}
	return d
}

func (d distribution) draw() string {
	return d.keys[sort.SearchFloat64s(d.cumulative, rand.Float64()*d.cumulative[len(d.keys)-1])]
}
