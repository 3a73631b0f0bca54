// The JSON codecs.

package groupcache

import (
	"encoding/json"
	"reflect"

	"groupcache.example/client/go/internal/jsoncheck"
)

// JSON returns the codec of [encoding/json]. JSON[int64] reads the counters of [Group.Add].
//
// A getter's value that JSON does not preserve, as with an unexported field, is returned but not cached, and each
// caller runs its own getter. The client logs that once, also for writes, and counts it in [GroupStats].LossyValues. A
// field with the tag `groupcache:"transient"` may be lost. A call with a getter does not use a cached value that lacks
// one of V's fields.
func JSON[V any]() Codec[V] { return jsonCodec[V]{} }

// StrictJSON is like [JSON], but in all calls it rejects a value that it would not preserve, and JSON that lacks a
// field without omitempty or omitzero.
func StrictJSON[V any]() Codec[V] { return strictJSONCodec[V]{} }

type jsonCodec[V any] struct{}

func (jsonCodec[V]) Marshal(value V) ([]byte, error) { return json.Marshal(value) }

func (jsonCodec[V]) Unmarshal(data []byte) (V, error) {
	var value V
	err := json.Unmarshal(data, &value)
	return value, err
}

// verify fails unless data decodes to value.
func (c jsonCodec[V]) verify(value V, data []byte) error {
	decoded, err := c.Unmarshal(data)
	if err != nil {
		return err
	}
	return jsoncheck.Compare(value, decoded)
}

type strictJSONCodec[V any] struct {
	lenient jsonCodec[V]
}

func (c strictJSONCodec[V]) Marshal(value V) ([]byte, error) {
	data, err := c.lenient.Marshal(value)
	if err != nil {
		return nil, err
	}
	return data, c.lenient.verify(value, data)
}

func (c strictJSONCodec[V]) Unmarshal(data []byte) (V, error) {
	value, err := c.lenient.Unmarshal(data)
	if err != nil {
		return value, err
	}
	return value, jsoncheck.RequireFields(data, value)
}

// findLoss returns what [JSON] has lost in data, or nil. Other codecs fail instead, or are trusted.
func findLoss[V any](codec Codec[V], value V, data []byte) error {
	if lenient, ok := codec.(jsonCodec[V]); ok {
		return lenient.verify(value, data)
	}
	return nil
}

// fingerprintOf is empty for other codecs.
func fingerprintOf[V any](codec Codec[V]) jsoncheck.Fingerprint {
	switch codec.(type) {
	case jsonCodec[V], strictJSONCodec[V]:
		return jsoncheck.FingerprintOf(reflect.TypeFor[V]())
	default:
		return ""
	}
}
