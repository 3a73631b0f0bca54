// Sinks, which receive the value of a Get or of a getter.

package mailgun

import (
	"bytes"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

// Sink receives a value and the time at which it expires. The zero time means the group's TTL, which is also the
// maximum. The methods copy their argument.
type Sink interface {
	SetString(s string, expire time.Time) error
	SetBytes(v []byte, expire time.Time) error
	SetProto(m protoadapt.MessageV1, expire time.Time) error

	setView(view ByteView) error
}

// StringSink stores the value in *dst.
func StringSink(dst *string) Sink {
	return sinkFunc(func(view ByteView) error {
		*dst = view.String()
		return nil
	})
}

// ByteViewSink stores the value in *dst, without copying it.
func ByteViewSink(dst *ByteView) Sink {
	return sinkFunc(func(view ByteView) error {
		*dst = view
		return nil
	})
}

// ProtoSink decodes the value into m.
func ProtoSink(m protoadapt.MessageV1) Sink {
	return sinkFunc(func(view ByteView) error {
		return proto.Unmarshal(view.data, protoadapt.MessageV2Of(m))
	})
}

// AllocatingByteSliceSink stores a copy of the value in *dst.
func AllocatingByteSliceSink(dst *[]byte) Sink {
	return sinkFunc(func(view ByteView) error {
		if dst == nil {
			return errNilSink
		}
		*dst = view.ByteSlice()
		return nil
	})
}

// TruncatingByteSliceSink copies as much of the value as fits into *dst, and shortens that to the bytes copied.
func TruncatingByteSliceSink(dst *[]byte) Sink {
	return sinkFunc(func(view ByteView) error {
		if dst == nil {
			return errNilSink
		}
		*dst = (*dst)[:view.Copy(*dst)]
		return nil
	})
}

type sinkFunc func(view ByteView) error

func (f sinkFunc) setView(view ByteView) error {
	return f(view)
}

func (f sinkFunc) SetString(s string, expire time.Time) error {
	return f(ByteView{data: []byte(s), expire: expire})
}

func (f sinkFunc) SetBytes(v []byte, expire time.Time) error {
	return f(ByteView{data: bytes.Clone(v), expire: expire})
}

func (f sinkFunc) SetProto(m protoadapt.MessageV1, expire time.Time) error {
	data, err := proto.Marshal(protoadapt.MessageV2Of(m))
	if err != nil {
		return err
	}
	return f(ByteView{data: data, expire: expire})
}
