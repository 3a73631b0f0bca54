// Converts what getters return into results that a node accepts.

package groupcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"groupcache.example/client/go/internal/cachepb"
)

// The limits of nodes. Far above them, a result would not fit into a message, which would fail the whole stream.
const (
	maxLoadedBytes      = 8 << 20
	maxTags             = 1024
	maxTagBytes         = 16 << 10
	maxContentTypeBytes = 255
	maxErrorBytes       = 1024
)

func failedResult(err error) *cachepb.GetterResult {
	message := err.Error()
	failure := &cachepb.GetterFailure{Message: strings.ToValidUTF8(message[:min(len(message), maxErrorBytes)], "\uFFFD")}
	return &cachepb.GetterResult{Outcome: &cachepb.GetterResult_Failure{Failure: failure}}
}

func metadataOf[V any](loaded Loaded[V]) (*cachepb.GetterResult, error) {
	if err := cmp.Or(checkText("tag", loaded.Tags...), checkText("content type", loaded.ContentType)); err != nil {
		return nil, err
	}
	if len(loaded.ContentType) > maxContentTypeBytes {
		return nil, invalidArgument("the content type has more than %d bytes", maxContentTypeBytes)
	}
	result := &cachepb.GetterResult{ContentType: loaded.ContentType}
	if loaded.SourceVersion != 0 {
		result.SourceVersion = new(loaded.SourceVersion)
	}
	if loaded.TTL < 0 {
		result.TtlMs = new(uint64(0))
	} else {
		result.TtlMs = ttlMillis(loaded.TTL)
	}
	// Even a result that is not cached needs its tags: a caller that came after their removal must not get it.
	result.Tags = slices.Clone(loaded.Tags)
	if len(loaded.Tags) > maxTags || len(strings.Join(loaded.Tags, "")) > maxTagBytes {
		// Still over the limit, so that the node knows that it lacks some of them.
		result.Tags = []string{strings.Repeat("x", maxTagBytes+1)}
	}
	return result, nil
}

// splitBatch returns a getter that looks keys up in the results of a [BatchGetter].
func splitBatch[V any](values map[string]Loaded[V], err error) Getter[V] {
	failed, perKey := err.(KeyErrors)
	if perKey && len(failed) == 0 {
		err = nil
	}
	if errors.Is(err, ErrNotFound) {
		// It is about some key, and must not have the others cached as missing.
		err = fmt.Errorf("the batch failed: %v", err)
	}
	return func(_ context.Context, key string) (Loaded[V], error) {
		loaded, found := values[key]
		switch {
		case failed[key] != nil:
			return loaded, failed[key]
		case found && (err == nil || perKey):
			return loaded, nil
		case err != nil:
			return loaded, err
		default:
			return loaded, ErrNotFound
		}
	}
}
