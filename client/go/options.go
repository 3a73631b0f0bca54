// The options of writes.

package groupcache

import (
	"cmp"
	"time"
	"unicode/utf8"
)

// WriteOption describes a value that is stored. A call to which an option does not apply fails with
// [ErrInvalidArgument].
type WriteOption func(*writeOptions)

// WithTTL sets the time after which the value expires. It is capped at the group's TTL, which is also what 0 means.
func WithTTL(ttl time.Duration) WriteOption {
	return func(o *writeOptions) { o.ttl = ttl }
}

// WithContentType sets the media type with which HTTP clients receive the value.
func WithContentType(contentType string) WriteOption {
	return func(o *writeOptions) { o.contentType = contentType }
}

// WithTags adds tags for [Group.RemoveTags]. It requires a read-through group.
func WithTags(tags ...string) WriteOption {
	return func(o *writeOptions) { o.tags = append(o.tags, tags...) }
}

// WithSourceVersion sets the value's version in the data source. The Set fails with [ErrOutdated] if the cache knows of
// a higher one. It requires a read-through group.
func WithSourceVersion(version uint64) WriteOption {
	return func(o *writeOptions) { o.sourceVersion = &version }
}

type writeOptions struct {
	ttl           time.Duration
	contentType   string
	tags          []string
	sourceVersion *uint64
}

func applyOptions(options []WriteOption) (writeOptions, error) {
	var o writeOptions
	for _, option := range options {
		option(&o)
	}
	if o.ttl < 0 {
		return o, invalidArgument("the TTL %v is negative", o.ttl)
	}
	return o, cmp.Or(checkText("tag", o.tags...), checkText("content type", o.contentType))
}

func ttlMillis(ttl time.Duration) *uint64 {
	if ttl == 0 {
		return nil
	}
	// A short TTL must not become 0, which removes the key.
	return new(uint64(max(ttl.Milliseconds(), 1)))
}

func checkText(what string, texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return invalidArgument("the %s %q is not UTF-8", what, text)
		}
	}
	return nil
}
