// The entries of one of the fake's groups, and the writes to them.

package groupcachetest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
)

type store struct {
	group   Group
	loadCtx context.Context

	mu      sync.Mutex
	entries map[string]*entry
	// A load that has been removed from here still answers its waiters, but is not cached.
	loads map[string]*load
	// The highest source version of a Set or Remove.
	versions map[string]uint64
	// The time of the last write that invalidated anything.
	invalidated time.Time
}

// An entry is immutable. Its TTL counts from stored.
type entry struct {
	Value
	stored  time.Time
	version *uint64
}

func newStore(loadCtx context.Context, group Group) *store {
	return &store{
		group:    group,
		loadCtx:  loadCtx,
		entries:  make(map[string]*entry),
		loads:    make(map[string]*load),
		versions: make(map[string]uint64),
	}
}

func (s *store) isKeyValue() bool {
	return s.group.Loader == nil && !s.group.CallerLoads
}

func (s *store) newEntry(value Value, version *uint64) *entry {
	if s.group.TTL > 0 && (value.TTL == 0 || value.TTL > s.group.TTL) {
		value.TTL = s.group.TTL
	}
	return &entry{Value: value, stored: time.Now(), version: version}
}

// fresh returns nil for a missing or expired entry. It requires s.mu.
func (s *store) fresh(key string) *entry {
	if e := s.entries[key]; e != nil && (e.TTL == 0 || time.Since(e.stored) < e.TTL) {
		return e
	}
	return nil
}

func (s *store) set(r *cachepb.SetRequest) *cachepb.Failure {
	key := string(r.Key)
	value := Value{Data: r.Value, TTL: fromMillis(r.GetTtlMs()), Tags: r.Tags, ContentType: r.ContentType}
	if failure := cmp.Or(checkKey(key, maxKeyBytes), checkValue(value)); failure != nil {
		return failure
	}
	if s.isKeyValue() && (len(r.Tags) > 0 || r.SourceVersion != nil) {
		return badRequest("tags and source versions require a read-through group")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.invalidate(key, r.SourceVersion)
	if isResent(r) {
		return nil
	}
	if known := s.versions[key]; r.GetSourceVersion() < known {
		return fail(codes.FailedPrecondition, cachepb.ReasonOutdated, "the source version %d is known", known)
	}
	s.entries[key] = s.newEntry(value, r.SourceVersion)
	return nil
}

// invalidate requires s.mu.
func (s *store) invalidate(key string, version *uint64) {
	delete(s.entries, key)
	delete(s.loads, key)
	s.invalidated = time.Now()
	if version == nil {
		delete(s.versions, key)
	} else {
		s.versions[key] = max(s.versions[key], *version)
	}
}

// maxViewAge returns how long ago a late result may have been read.
func (s *store) maxViewAge() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(time.Since(s.invalidated), cmp.Or(s.group.TTL, time.Minute), time.Minute)
}

func (s *store) remove(r *cachepb.RemoveRequest) *cachepb.Failure {
	if s.isKeyValue() && r.SourceVersion != nil {
		return badRequest("source versions require a read-through group")
	}
	return s.removeKeys([][]byte{r.Key}, r.SourceVersion)
}

func (s *store) removeMany(r *cachepb.RemoveManyRequest) *cachepb.Failure {
	return s.removeKeys(r.Keys, nil)
}

func (s *store) removeKeys(keys [][]byte, version *uint64) *cachepb.Failure {
	for _, key := range keys {
		if failure := checkKey(string(key), maxRemovedKeyBytes); failure != nil {
			return failure
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		s.invalidate(string(key), version)
	}
	return nil
}

func (s *store) removeMatching(r *cachepb.RemoveMatchingRequest) *cachepb.Failure {
	if s.isKeyValue() {
		return badRequest("removal by tag or prefix requires a read-through group")
	}
	failure := cmp.Or(checkLengths("tag", r.Tags, maxTagBytes), checkLengths("prefix", r.Prefixes, maxKeyBytes))
	if failure != nil {
		return failure
	}
	hasPrefix := func(key string) bool {
		return slices.ContainsFunc(r.Prefixes, func(prefix []byte) bool { return strings.HasPrefix(key, string(prefix)) })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.invalidated = time.Now()
	maps.DeleteFunc(s.entries, func(key string, e *entry) bool {
		return hasPrefix(key) || slices.ContainsFunc(e.Tags, func(tag string) bool { return slices.Contains(r.Tags, tag) })
	})
	// The tags of a running load are not known yet.
	maps.DeleteFunc(s.loads, func(key string, _ *load) bool { return hasPrefix(key) || len(r.Tags) > 0 })
	return nil
}

func (s *store) flush(r *cachepb.FlushRequest) *cachepb.Failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.entries)
	clear(s.loads)
	s.invalidated = time.Now()
	if !isResent(r) {
		clear(s.versions)
	}
	return nil
}

func (s *store) update(r *cachepb.UpdateRequest) (*cachepb.UpdateResponse, *cachepb.Failure) {
	key := string(r.Key)
	value := Value{Data: r.GetSet(), TTL: fromMillis(r.GetTtlMs()), ContentType: r.ContentType}
	if !s.isKeyValue() {
		return nil, badRequest("atomic operations require a key-value group")
	}
	if _, isSet := r.Action.(*cachepb.UpdateRequest_Set); !isSet && r.ContentType != "" {
		return nil, badRequest("a content type needs a value")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	former := s.fresh(key)
	holds, failure := conditionHolds(r, former)
	if failure := cmp.Or(failure, checkKey(key, maxKeyBytes), checkValue(value)); failure != nil {
		return nil, failure
	}
	response := &cachepb.UpdateResponse{ConditionHolds: holds}
	if former != nil {
		response.FormerEtag = new(etagOf(former))
		response.FormerValue = former.Data
	}
	if !holds {
		return response, nil
	}
	switch action := r.Action.(type) {
	case *cachepb.UpdateRequest_Set:
		s.entries[key] = s.newEntry(value, nil)
	case *cachepb.UpdateRequest_Remove:
		delete(s.entries, key)
	case *cachepb.UpdateRequest_Expire:
		if former != nil {
			s.entries[key] = s.newEntry(Value{Data: former.Data, TTL: value.TTL, ContentType: former.ContentType}, nil)
		}
	case *cachepb.UpdateRequest_Add:
		counter := *cmp.Or(former, s.newEntry(Value{Data: []byte("0"), TTL: value.TTL}, nil))
		sum, failure := add(string(counter.Data), action.Add)
		if failure != nil {
			return nil, failure
		}
		counter.Data = strconv.AppendInt(nil, sum, 10)
		s.entries[key] = &counter
		response.Sum = &sum
	}
	return response, nil
}

func conditionHolds(r *cachepb.UpdateRequest, current *entry) (bool, *cachepb.Failure) {
	switch r.Condition {
	case cachepb.Condition_CONDITION_MISSING:
		return current == nil, nil
	case cachepb.Condition_CONDITION_PRESENT:
		return current != nil, nil
	case cachepb.Condition_CONDITION_ETAG:
		etag := strings.Trim(r.Etag, `"`)
		if _, err := strconv.ParseUint(etag, 16, 64); err != nil || len(etag) != 16 {
			return false, badRequest("an ETag has 16 hexadecimal digits")
		}
		return current != nil && etagOf(current) == etag, nil
	}
	return true, nil
}

func add(digits string, delta int64) (int64, *cachepb.Failure) {
	number, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || strconv.FormatInt(number, 10) != digits {
		return 0, fail(codes.FailedPrecondition, cachepb.ReasonNotANumber, "value is not a 64-bit integer")
	}
	sum := number + delta
	if (sum > number) != (delta > 0) {
		return 0, fail(codes.FailedPrecondition, cachepb.ReasonNotANumber, "the sum would overflow")
	}
	return sum, nil
}

func etagOf(e *entry) string {
	return fmt.Sprintf("%016x", xxhash.Sum64(e.Data))
}

func responseOf(e *entry, source cachepb.Source) *cachepb.GetResponse {
	if e == nil {
		return &cachepb.GetResponse{Outcome: &cachepb.GetResponse_NotFound{}, Source: source}
	}
	age := time.Since(e.stored)
	response := &cachepb.GetResponse{
		Outcome:       &cachepb.GetResponse_Value{Value: e.Data},
		AgeMs:         uint64(age.Milliseconds()),
		Source:        source,
		SourceVersion: e.version,
		ContentType:   e.ContentType,
	}
	if e.TTL != 0 {
		response.TtlRemainingMs = new(uint64(max(e.TTL-age, 0).Milliseconds()))
	}
	return response
}

func fromMillis(millis uint64) time.Duration {
	return time.Duration(millis) * time.Millisecond
}
