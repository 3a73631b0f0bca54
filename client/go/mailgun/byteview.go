// A read-only view of a cached value.

package mailgun

import (
	"bytes"
	"io"
	"time"
)

// ByteView is an immutable sequence of bytes. Pass it by value.
type ByteView struct {
	data   []byte
	expire time.Time
}

// Expire returns when the value expires, or the zero time if it does not.
func (v ByteView) Expire() time.Time { return v.expire }

// Len returns the number of bytes.
func (v ByteView) Len() int { return len(v.data) }

// ByteSlice returns a copy of the bytes.
func (v ByteView) ByteSlice() []byte { return append([]byte{}, v.data...) }

func (v ByteView) String() string { return string(v.data) }

// At returns the byte at an index.
func (v ByteView) At(i int) byte { return v.data[i] }

// Slice returns the view of [from:to].
func (v ByteView) Slice(from, to int) ByteView { return ByteView{data: v.data[from:to]} }

// SliceFrom returns the view of [from:].
func (v ByteView) SliceFrom(from int) ByteView { return ByteView{data: v.data[from:]} }

// Copy is like the built-in copy.
func (v ByteView) Copy(dest []byte) int { return copy(dest, v.data) }

// Equal reports whether the bytes are the same.
func (v ByteView) Equal(other ByteView) bool { return v.EqualBytes(other.data) }

// EqualString reports whether the bytes are those of s.
func (v ByteView) EqualString(s string) bool { return string(v.data) == s }

// EqualBytes reports whether the bytes are those of b.
func (v ByteView) EqualBytes(b []byte) bool { return bytes.Equal(v.data, b) }

// Reader returns a reader of the bytes.
func (v ByteView) Reader() io.ReadSeeker { return bytes.NewReader(v.data) }

// ReadAt implements [io.ReaderAt].
func (v ByteView) ReadAt(p []byte, offset int64) (int, error) {
	return bytes.NewReader(v.data).ReadAt(p, offset)
}

// WriteTo implements [io.WriterTo].
func (v ByteView) WriteTo(w io.Writer) (int64, error) { return bytes.NewReader(v.data).WriteTo(w) }
