// The rows of the table.

package main

type operation int

const (
	hit operation = iota
	skewedHit
	batchHit
	miss
	removal
)

const (
	// With it, a record has about 300 bytes of JSON.
	smallNote = 180
	// The drivers have the same number.
	batchKeys = 100
)

type row struct {
	name      string
	title     string
	operation operation
	callers   int
	// The function returns this many records, each with a note of this length.
	records   int
	noteBytes int
	// The keys that hits read.
	keys int
	// The calls of a round, before the factor of the language.
	calls int
	// Its share of the calls in the mix.
	share float64
}

var rows = []row{
	{"hit-1", "Hit, 1 caller", hit, 1, 1, smallNote, 200, 600, 0},
	{"hit-32", "Hit, 32 callers", hit, 32, 1, smallNote, 2000, 6400, 0.27},
	{"list", "Hit of 100 rows", hit, 1, 100, smallNote, 50, 100, 0},
	{"large", "Hit of 100 KB", hit, 1, 1, 100_000, 50, 100, 0},
	{"batch", "Batch of 100 hits", batchHit, 1, 1, smallNote, 500, 40, 0},
	{"near", "Skewed hits with a near cache, 32 callers", skewedHit, 32, 1, smallNote, 2000, 6400, 0.6},
	{"miss-1", "Miss, 1 caller", miss, 1, 1, smallNote, 0, 250, 0},
	{"miss-32", "Miss, 32 callers", miss, 32, 1, smallNote, 0, 1600, 0.1},
	{"removal-1", "Removal, 1 caller", removal, 1, 1, smallNote, 0, 250, 0},
	{"removal-32", "Removal, 32 callers", removal, 32, 1, smallNote, 0, 1280, 0.03},
}
