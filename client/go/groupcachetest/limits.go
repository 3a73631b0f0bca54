// What a node with the default limits rejects.

package groupcachetest

import (
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	maxKeyBytes         = 1024
	maxRemovedKeyBytes  = 8192
	maxValueBytes       = 1 << 20
	maxContentTypeBytes = 255
	maxTagBytes         = 255
	maxTagsPerValue     = 1024
	maxTagBytesPerValue = 16 << 10
)

func fail(code codes.Code, reason, format string, arguments ...any) *cachepb.Failure {
	message := strings.ToValidUTF8(fmt.Sprintf(format, arguments...), "\uFFFD")
	return &cachepb.Failure{Code: int32(code), Reason: reason, Message: message}
}

func badRequest(format string, arguments ...any) *cachepb.Failure {
	return fail(codes.InvalidArgument, cachepb.ReasonBadRequest, format, arguments...)
}

func checkKey(key string, limit int) *cachepb.Failure {
	if key == "" || len(key) > limit {
		return fail(codes.InvalidArgument, cachepb.ReasonBadKey, "a key must have 1 to %d bytes", limit)
	}
	return nil
}

func checkLengths[T string | []byte](what string, items []T, limit int) *cachepb.Failure {
	for _, item := range items {
		if len(item) == 0 || len(item) > limit {
			return badRequest("a %s must have 1 to %d bytes", what, limit)
		}
	}
	return nil
}

func checkValue(value Value) *cachepb.Failure {
	unprintable := func(r rune) bool { return r < ' ' || r > '~' }
	switch {
	case len(value.Data) > maxValueBytes:
		return fail(codes.InvalidArgument, cachepb.ReasonValueTooLarge, "a value may have %d bytes", maxValueBytes)
	case len(value.ContentType) > maxContentTypeBytes || strings.ContainsFunc(value.ContentType, unprintable):
		return badRequest("a content type may have %d printable ASCII characters", maxContentTypeBytes)
	case len(value.Tags) > maxTagsPerValue || len(strings.Join(value.Tags, "")) > maxTagBytesPerValue:
		return badRequest("a value may have %d tags, of %d bytes in total", maxTagsPerValue, maxTagBytesPerValue)
	}
	return checkLengths("tag", value.Tags, maxTagBytes)
}
