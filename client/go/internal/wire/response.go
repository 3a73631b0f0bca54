// Decodes SessionResponses.

package wire

import (
	"cmp"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

// Field numbers of SessionResponse, BatchAnswer and GetResponse.
const (
	responseOwners           = 1
	responseAnswers          = 2
	responseClosing          = 3
	responseLoads            = 4
	responseCanceledAttempts = 5
	responseLease            = 6
	responseReadyAttempts    = 7

	answerID      = 1
	answerGet     = 2
	answerGetMany = 3
	answerFailure = 4
	answerPart    = 5
	answerPacked  = 6

	getValue         = 1
	getNotFound      = 2
	getTTL           = 4
	getAge           = 5
	getSource        = 6
	getSourceVersion = 7
	getContentType   = 8
	getIsPrivate     = 12
)

// Response is a SessionResponse. Values are copied, so that one which the application keeps does not retain the message.
type Response struct {
	Owners           *cachepb.Owners
	Answers          []Answer
	Closing          bool
	Loads            []*cachepb.GetterRequest
	CanceledAttempts []uint64
	ReadyAttempts    []uint64
	Lease            Lease
	// The last content type, which most values share.
	contentType string
}

// Kind says which fields of an Answer are set.
type Kind uint8

const (
	// Final ends a call: Result is that of a Get, or the failure of all remaining keys of a GetMany.
	Final Kind = iota
	// Many has the next Results of a GetMany.
	Many
	// Part has, in Result.Value, a chunk that precedes the value of the next result.
	Part
)

// Answer is a BatchAnswer.
type Answer struct {
	ID      uint64
	Kind    Kind
	Result  Result
	Results []Result
}

func (r *Response) decode(message []byte) error {
	*r = Response{Answers: r.Answers[:0], Lease: Lease{Loans: r.Lease.Loans[:0]}, contentType: r.contentType}
	field := fieldScanner{rest: message}
	var err error
	for err == nil && field.next() {
		switch field.number {
		case responseOwners:
			r.Owners = new(cachepb.Owners)
			err = proto.Unmarshal(field.bytes, r.Owners)
		case responseAnswers:
			r.Answers = append(r.Answers, Answer{Result: Result{Failure: unknownOutcome}})
			err = r.decodeAnswer(field.bytes, &r.Answers[len(r.Answers)-1])
		case responseClosing:
			r.Closing = field.varint != 0
		case responseLoads:
			load := new(cachepb.GetterRequest)
			r.Loads = append(r.Loads, load)
			err = proto.Unmarshal(field.bytes, load)
		case responseCanceledAttempts:
			r.CanceledAttempts, err = field.appendVarints(r.CanceledAttempts)
		case responseReadyAttempts:
			r.ReadyAttempts, err = field.appendVarints(r.ReadyAttempts)
		case responseLease:
			err = r.Lease.decode(field.bytes)
		}
	}
	return cmp.Or(err, field.err)
}

func (r *Response) decodeAnswer(message []byte, answer *Answer) error {
	field := fieldScanner{rest: message}
	var err error
	for err == nil && field.next() {
		switch field.number {
		case answerID:
			answer.ID = field.varint
		case answerGet:
			err = r.decodeGet(field.bytes, &answer.Result)
		case answerFailure:
			answer.Result.Failure = new(cachepb.Failure)
			err = proto.Unmarshal(field.bytes, answer.Result.Failure)
		case answerPart:
			answer.Kind = Part
			answer.Result = Result{Value: slices.Clone(field.bytes)}
		case answerGetMany:
			var many cachepb.GetManyResponse
			answer.Kind = Many
			if err = proto.Unmarshal(field.bytes, &many); err == nil {
				answer.Results = FromGetMany(&many)
			}
		case answerPacked:
			var packed cachepb.Packed
			answer.Kind = Many
			if err = proto.Unmarshal(field.bytes, &packed); err == nil {
				answer.Results, err = fromPacked(&packed)
			}
		}
	}
	return cmp.Or(err, field.err)
}

func (r *Response) decodeGet(message []byte, result *Result) error {
	field := fieldScanner{rest: message}
	for field.next() {
		switch field.number {
		case getValue:
			result.Failure = nil
			result.Found = true
			result.Value = slices.Clone(field.bytes)
		case getNotFound:
			result.Failure = nil
		case getTTL:
			result.Expires = true
			result.TTLMillis = field.varint
		case getAge:
			result.AgeMillis = field.varint
		case getSource:
			result.Source = cachepb.Source(field.varint)
		case getSourceVersion:
			result.SourceVersion = field.varint
		case getContentType:
			if r.contentType != string(field.bytes) {
				r.contentType = string(field.bytes)
			}
			result.ContentType = r.contentType
		case getIsPrivate:
			result.Private = field.varint != 0
		}
	}
	return field.err
}

// fieldScanner iterates over the fields of a message.
type fieldScanner struct {
	rest   []byte
	err    error
	number protowire.Number
	varint uint64
	bytes  []byte
}

func (f *fieldScanner) next() bool {
	if len(f.rest) == 0 {
		return false
	}
	// The usual field has a tag of one byte, and is read without the calls into protowire.
	tag := f.rest[0]
	number, wireType := protowire.DecodeTag(uint64(tag))
	value, length := binary.Uvarint(f.rest[1:])
	if tag >= 0x80 || number == 0 || length <= 0 {
		return f.nextUnusual()
	}
	rest := f.rest[1+length:]
	switch {
	case wireType == protowire.VarintType:
		f.varint = value
		f.bytes = nil
		f.rest = rest
	case wireType == protowire.BytesType && value <= uint64(len(rest)):
		f.varint = 0
		f.bytes = rest[:value]
		f.rest = rest[value:]
	default:
		return f.nextUnusual()
	}
	f.number = number
	return true
}

func (f *fieldScanner) nextUnusual() bool {
	number, wireType, length := protowire.ConsumeTag(f.rest)
	if !f.advance(length) {
		return false
	}
	f.number = number
	f.varint = 0
	f.bytes = nil
	switch wireType {
	case protowire.VarintType:
		f.varint, length = protowire.ConsumeVarint(f.rest)
	case protowire.BytesType:
		f.bytes, length = protowire.ConsumeBytes(f.rest)
	default:
		length = protowire.ConsumeFieldValue(number, wireType, f.rest)
	}
	return f.advance(length)
}

// appendVarints reads a repeated field, packed or not.
func (f *fieldScanner) appendVarints(values []uint64) ([]uint64, error) {
	if f.bytes == nil {
		return append(values, f.varint), nil
	}
	for rest := f.bytes; len(rest) > 0; {
		value, length := protowire.ConsumeVarint(rest)
		if length < 0 {
			return nil, protowire.ParseError(length)
		}
		values = append(values, value)
		rest = rest[length:]
	}
	return values, nil
}

func (f *fieldScanner) advance(length int) bool {
	if length < 0 {
		f.err = protowire.ParseError(length)
		return false
	}
	f.rest = f.rest[length:]
	return true
}
