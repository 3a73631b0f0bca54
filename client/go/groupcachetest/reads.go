// Reads of one of the fake's groups, and the loads that they share.

package groupcachetest

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
)

// A getter asks the client to load keys. A result is nil if the call has ended first.
type getter func(keys []string) []*cachepb.GetterResult

// outcome is the result for one key. Without an entry or a failure, the key does not exist.
type outcome struct {
	entry   *entry
	failure *cachepb.Failure
	source  cachepb.Source
	cached  bool
}

type load struct {
	done chan struct{}
	// nil if the caller that was loading has left.
	outcome *outcome
}

// read returns an outcome for each key. ask may be nil.
func (s *store) read(ctx context.Context, keys [][]byte, ask getter) []*outcome {
	outcomes := make([]*outcome, len(keys))
	for slices.Contains(outcomes, nil) {
		awaited := make(map[int]*load)
		var ownKeys []string
		var ownLoads []*load
		for i, key := range keys {
			if outcomes[i] != nil {
				continue
			}
			found, l, started := s.lookUp(string(key), ask != nil)
			if outcomes[i] = found; found != nil {
				continue
			}
			awaited[i] = l
			if started && s.group.CallerLoads {
				ownKeys = append(ownKeys, string(key))
				ownLoads = append(ownLoads, l)
			} else if started {
				go func() { s.finishLoad(string(key), l, s.callLoader(string(key))) }()
			}
		}
		if len(ownKeys) > 0 {
			for i, result := range ask(ownKeys) {
				s.finishLoad(ownKeys[i], ownLoads[i], s.outcomeOf(result))
			}
		}
		for i, l := range awaited {
			select {
			case <-l.done:
				outcomes[i] = l.outcome
			case <-ctx.Done():
			}
			if outcomes[i] == nil && (ctx.Err() != nil || slices.Contains(ownLoads, l)) {
				outcomes[i] = &outcome{failure: fail(codes.Unavailable, cachepb.ReasonNotCached, "the caller has left")}
			}
		}
	}
	return outcomes
}

// lookUp returns an outcome, or else a load. The caller must finish a load that it has started.
func (s *store) lookUp(key string, hasGetter bool) (found *outcome, l *load, started bool) {
	if failure := checkKey(key, maxKeyBytes); failure != nil {
		return &outcome{failure: failure}, nil, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.loads[key]; l != nil {
		return nil, l, false
	}
	canLoad := s.group.Loader != nil || (s.group.CallerLoads && hasGetter)
	if e := s.fresh(key); e != nil || !canLoad {
		return &outcome{entry: e, source: cachepb.Source_SOURCE_MAIN, cached: e != nil}, nil, false
	}
	l = &load{done: make(chan struct{})}
	s.loads[key] = l
	return nil, l, true
}

func (s *store) callLoader(key string) *outcome {
	value, err := s.group.Loader(s.loadCtx, key)
	switch {
	case errors.Is(err, groupcache.ErrNotFound):
		return &outcome{}
	case err != nil:
		return s.failedLoad(err.Error())
	}
	value.Data = slices.Clone(value.Data)
	value.Tags = slices.Clone(value.Tags)
	return &outcome{entry: s.newEntry(value, nil), cached: checkValue(value) == nil}
}

func (s *store) outcomeOf(result *cachepb.GetterResult) *outcome {
	switch o := result.GetOutcome().(type) {
	case *cachepb.GetterResult_Value:
		value := Value{Data: o.Value, TTL: fromMillis(result.GetTtlMs()), Tags: result.Tags, ContentType: result.ContentType}
		cached := checkValue(value) == nil && (result.TtlMs == nil || value.TTL > 0)
		return &outcome{entry: s.newEntry(value, result.SourceVersion), cached: cached}
	case *cachepb.GetterResult_NotFound:
		return &outcome{}
	case *cachepb.GetterResult_Failure:
		return s.failedLoad(o.Failure.Message)
	}
	return nil
}

func (s *store) failedLoad(message string) *outcome {
	return &outcome{failure: fail(codes.Unknown, cachepb.ReasonLoaderFailed, "loader %s: %s", s.group.Name, message)}
}

func (s *store) finishLoad(key string, l *load, o *outcome) {
	defer close(l.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	isCurrent := s.loads[key] == l
	if isCurrent {
		delete(s.loads, key)
	}
	if o == nil {
		return
	}
	l.outcome = o
	o.source = cachepb.Source_SOURCE_LOADER
	o.cached = o.cached && isCurrent
	if o.cached {
		s.entries[key] = o.entry
	}
}

func (s *store) get(r *cachepb.GetRequest) (*cachepb.GetResponse, *cachepb.Failure) {
	o := s.read(s.loadCtx, [][]byte{r.Key}, nil)[0]
	return responseOf(o.entry, o.source), o.failure
}

func (s *store) getMany(r *cachepb.GetManyRequest) (*cachepb.GetManyResponse, *cachepb.Failure) {
	response := new(cachepb.GetManyResponse)
	for _, o := range s.read(s.loadCtx, r.Keys, nil) {
		response.Results = append(response.Results, o.keyResult())
	}
	return response, nil
}

func (o *outcome) keyResult() *cachepb.KeyResult {
	if o.failure != nil {
		return &cachepb.KeyResult{Result: &cachepb.KeyResult_Failure{Failure: o.failure}}
	}
	return &cachepb.KeyResult{Result: &cachepb.KeyResult_Response{Response: responseOf(o.entry, o.source)}}
}
