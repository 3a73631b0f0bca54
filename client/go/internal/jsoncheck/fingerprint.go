// Identifies the fields of a type, because JSON does not show whether an absent field was empty or unknown.

package jsoncheck

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// HTTP clients get the same media type for a value without one.
const (
	// The Python client describes its values with such parameters too.
	clientPrefix = "application/octet-stream;"
	prefix       = clientPrefix + " go-fields="
)

// Incomplete is the content type of a value that JSON has not preserved. Calls with a getter do not use it.
const Incomplete = prefix + "incomplete"

var errOptionalFields = errors.New("the cached value is of a type with other omitempty or omitzero fields")

// Fingerprint is a content type with two hashes: of all fields of a type, and of those that JSON may omit. It is empty
// for a type without fields. Builds compare it, so its computation must not change.
type Fingerprint string

// A Fingerprint for each reflect.Type.
var fingerprints sync.Map

// FingerprintOf includes the fields of nested types.
func FingerprintOf(t reflect.Type) Fingerprint {
	if known, ok := fingerprints.Load(t); ok {
		return known.(Fingerprint)
	}
	fields := fieldList{visited: make(map[reflect.Type]bool)}
	fields.add(t, "")
	var fingerprint Fingerprint
	if len(fields.all) > 0 {
		fingerprint = Fingerprint(prefix + hash(fields.all) + "." + hash(fields.optional))
	}
	fingerprints.Store(t, fingerprint)
	return fingerprint
}

// IsFingerprint reports whether a content type is the client's own.
func IsFingerprint(contentType string) bool {
	return strings.HasPrefix(contentType, prefix)
}

// Trusts reports whether a value needs no [Fingerprint.Check]. One with another content type may come from a loader,
// which would omit the same fields again.
func (f Fingerprint) Trusts(contentType string) bool {
	return f == "" || string(f) == contentType || (contentType != "" && !strings.HasPrefix(contentType, clientPrefix))
}

// Check fails if the writer of a value may not have known all fields.
func (f Fingerprint) Check(contentType string, data []byte, decoded any) error {
	_, optional, _ := strings.Cut(string(f), ".")
	if IsFingerprint(contentType) && optional != hash(nil) && !strings.HasSuffix(contentType, optional) {
		return errOptionalFields
	}
	return RequireFields(data, decoded)
}

type fieldList struct {
	visited  map[reflect.Type]bool
	all      []string
	optional []string
}

func (l *fieldList) add(t reflect.Type, path string) {
	if l.visited[t] {
		return
	}
	l.visited[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		l.add(t.Elem(), path)
	case reflect.Struct:
		for field := range t.Fields() {
			if isOmitted(field) {
				continue
			}
			tag := field.Tag.Get("json")
			name := path + "." + field.Name + " " + tag
			l.all = append(l.all, name+" "+field.Type.String())
			if strings.Contains(tag, ",omit") || (field.Anonymous && field.Type.Kind() == reflect.Pointer) {
				l.optional = append(l.optional, name)
			}
			l.add(field.Type, name)
		}
	}
}

func hash(fields []string) string {
	slices.Sort(fields)
	return fmt.Sprintf("%08x", uint32(xxhash.Sum64String(strings.Join(fields, "\n"))))
}
