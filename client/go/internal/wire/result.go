// The result for one key, from each of the messages that can carry it.

package wire

import (
	"errors"
	"slices"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
)

// Result is a KeyResult without its nested objects.
type Result struct {
	// If Failure is not nil, no other field is set.
	Failure       *cachepb.Failure
	Value         []byte
	ContentType   string
	TTLMillis     uint64
	AgeMillis     uint64
	SourceVersion uint64
	Source        cachepb.Source
	Found         bool
	Expires       bool
	// Direct is true if a getter has run without the cluster.
	Direct bool
	// Private is true if the source meant the value for one caller.
	Private bool
}

// An outcome of a later release must not be mistaken for "not found".
var unknownOutcome = &cachepb.Failure{Code: int32(codes.Internal), Message: "the response has no known outcome"}

var declined = &cachepb.Failure{
	Code: int32(codes.Unavailable), Reason: cachepb.ReasonNotCached, Message: "the getter has declined",
}

var errPacked = errors.New("the columns of a packed answer do not match")

// FromGet converts the response to a Get.
func FromGet(response *cachepb.GetResponse) Result {
	_, found := response.GetOutcome().(*cachepb.GetResponse_Value)
	if !found && response.GetNotFound() == nil {
		return Result{Failure: unknownOutcome}
	}
	return Result{
		Value:         response.GetValue(),
		ContentType:   response.ContentType,
		TTLMillis:     response.GetTtlRemainingMs(),
		AgeMillis:     response.AgeMs,
		SourceVersion: response.GetSourceVersion(),
		Source:        response.Source,
		Found:         found,
		Expires:       response.TtlRemainingMs != nil,
		Private:       response.IsPrivate,
	}
}

// FromGetMany converts the response to a GetMany.
func FromGetMany(response *cachepb.GetManyResponse) []Result {
	results := make([]Result, len(response.Results))
	for i, result := range response.Results {
		if failure := result.GetFailure(); failure != nil {
			results[i].Failure = failure
		} else {
			results[i] = FromGet(result.GetResponse())
		}
	}
	return results
}

// FromGetter converts the result of a getter that no node has seen.
func FromGetter(result *cachepb.GetterResult) Result {
	if failure := result.GetFailure(); failure != nil {
		return Result{Failure: &cachepb.Failure{
			Code: int32(codes.Unknown), Reason: cachepb.ReasonLoaderFailed, Message: failure.Message,
		}}
	}
	if result.GetDeclined() != nil {
		return Result{Failure: declined}
	}
	return Result{
		Value:         result.GetValue(),
		ContentType:   result.ContentType,
		TTLMillis:     result.GetTtlMs(),
		SourceVersion: result.GetSourceVersion(),
		Source:        cachepb.Source_SOURCE_LOADER,
		Found:         result.GetNotFound() == nil,
		Expires:       result.TtlMs != nil,
	}
}

func fromPacked(packed *cachepb.Packed) ([]Result, error) {
	count := len(packed.Lengths)
	if len(packed.Sources) != count || len(packed.TtlsMs) != count || len(packed.AgesMs) != count {
		return nil, errPacked
	}
	results := make([]Result, count)
	values := packed.Values
	for i, lengthPlusOne := range packed.Lengths {
		results[i].Source = packed.Sources[i]
		results[i].AgeMillis = packed.AgesMs[i]
		if ttlPlusOne := packed.TtlsMs[i]; ttlPlusOne > 0 {
			results[i].Expires = true
			results[i].TTLMillis = ttlPlusOne - 1
		}
		if lengthPlusOne == 0 {
			continue
		}
		length := uint64(lengthPlusOne - 1)
		if length > uint64(len(values)) {
			return nil, errPacked
		}
		results[i].Found = true
		results[i].Value = slices.Clone(values[:length])
		values = values[length:]
	}
	return results, addSparseColumns(packed, results)
}

func addSparseColumns(packed *cachepb.Packed, results []Result) error {
	for _, version := range packed.SourceVersions {
		if version.Place >= uint32(len(results)) {
			return errPacked
		}
		results[version.Place].SourceVersion = version.SourceVersion
	}
	for i, indexPlusOne := range packed.Types {
		if i >= len(results) || indexPlusOne > uint32(len(packed.ContentTypes)) {
			return errPacked
		}
		if indexPlusOne > 0 {
			results[i].ContentType = packed.ContentTypes[indexPlusOne-1]
		}
	}
	return nil
}
