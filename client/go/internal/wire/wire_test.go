// Compares the encoding with that of the generated code.

package wire

import (
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

var hit = &cachepb.GetResponse{
	Outcome:        &cachepb.GetResponse_Value{Value: []byte("value")},
	TtlRemainingMs: new(uint64(0)),
	AgeMs:          300,
	Source:         cachepb.Source_SOURCE_STALE,
	SourceVersion:  new(uint64(1 << 63)),
	ContentType:    "text/plain",
	HttpStatus:     203,
}

func encode(t testing.TB, answers ...*cachepb.BatchAnswer) []byte {
	message, err := proto.Marshal(&cachepb.BatchResponse{Answers: answers})
	if err != nil {
		t.Fatal(err)
	}
	return message
}

func answerOf(response *cachepb.GetResponse) *cachepb.BatchAnswer {
	return &cachepb.BatchAnswer{Id: 7, Answer: &cachepb.BatchAnswer_Get{Get: response}}
}

func TestTheGeneratedCodeReadsARequest(t *testing.T) {
	keys := &cachepb.Keys{Keys: [][]byte{{'b'}, {'c'}}, Packed: true}
	want := &cachepb.BatchRequest{Withdrawn: []uint64{300}, Groups: []*cachepb.GroupCalls{
		{Group: "x", Calls: []*cachepb.BatchCall{
			{Id: 1, DeadlineMs: 500, Wanted: &cachepb.BatchCall_Key{Key: []byte{0xff}}},
			{Id: 2, DeadlineMs: 1, Wanted: &cachepb.BatchCall_Keys{Keys: keys}},
		}},
		{Group: "y", Calls: []*cachepb.BatchCall{{Id: 3, Wanted: &cachepb.BatchCall_Key{Key: []byte{'d'}}}}},
	}}
	var request Request
	for range 2 {
		request.Withdraw(300)
		request.Add(1, 500, &Query{Header: Header{Group: "x"}, Key: "\xff"})
		request.Add(2, 1, &Query{Header: Header{Group: "x"}, Keys: []string{"b", "c"}})
		request.Add(3, 0, &Query{Header: Header{Group: "y"}, Key: "d"})
		got := new(cachepb.BatchRequest)
		if err := proto.Unmarshal(request.take(), got); err != nil || !proto.Equal(got, want) {
			t.Fatalf("got %v, %v", got, err)
		}
	}
}

func TestCallsWithOtherOptionsStartAnotherGroup(t *testing.T) {
	calls := []*cachepb.BatchCall{{Id: 1, Wanted: &cachepb.BatchCall_Key{Key: []byte{'k'}}}}
	want := &cachepb.SessionRequest{
		Groups: []*cachepb.SessionCalls{
			{Group: "x", Calls: calls, HasGetter: true, FinishesGetter: true, Depth: 2},
			{Group: "x", Calls: calls, Borrow: true},
			{Group: "x", Calls: calls, Traceparent: "parent", Tracestate: "state"},
		},
		Results: []*cachepb.GetterResult{{AttemptId: 3}},
		Lease:   &cachepb.LeaseRequest{Acknowledged: 4},
	}
	var request Request
	request.SetLease(want.Lease)
	for _, header := range []Header{{HasGetter: true, Depth: 2}, {Borrow: true}, {Trace: &Trace{"parent", "state"}}} {
		header.Group = "x"
		request.Add(1, 0, &Query{Header: header, Key: "k"})
	}
	request.AddResult(want.Results[0])
	got := new(cachepb.SessionRequest)
	if err := proto.Unmarshal(request.take(), got); err != nil || !proto.Equal(got, want) {
		t.Fatalf("got %v, %v", got, err)
	}
}

func encodeSession(t testing.TB) []byte {
	message, err := proto.Marshal(&cachepb.SessionResponse{
		Loads:            []*cachepb.GetterRequest{{CallId: 1}},
		CanceledAttempts: []uint64{2, 300},
		Lease: &cachepb.LeaseResponse{
			Invalidations: []*cachepb.Invalidation{{Sequence: 4}},
			Renewal:       &cachepb.Renewal{LeaseMs: 5},
			Loans:         []*cachepb.Loan{{CallId: 6, Index: 7, Sequence: 8, TtlMs: 9, Tags: []string{"a", "b"}}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return message
}

func TestLoadsAndLeasesAreDecoded(t *testing.T) {
	var r Response
	for range 2 {
		if err := r.decode(encodeSession(t)); err != nil {
			t.Fatal(err)
		}
		got := []any{r.Loads[0].CallId, r.CanceledAttempts, r.Lease.Invalidations[0].Sequence, r.Lease.Renewal.LeaseMs, r.Lease.Loans}
		want := []any{uint64(1), []uint64{2, 300}, uint64(4), uint32(5), []Loan{{6, 7, 8, 9, []string{"a", "b"}}}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %v", got)
		}
	}
}

func TestAGetIsDecodedAsByTheGeneratedCode(t *testing.T) {
	var response Response
	for _, get := range []*cachepb.GetResponse{
		hit,
		{Outcome: &cachepb.GetResponse_Value{Value: []byte{}}},
		{Outcome: &cachepb.GetResponse_Value{Value: []byte("token")}, IsPrivate: true},
		{Outcome: &cachepb.GetResponse_NotFound{NotFound: &cachepb.NotFound{}}},
		{Outcome: &cachepb.GetResponse_NotCached{}},
	} {
		message := encode(t, answerOf(get))
		err := response.decode(message)
		clear(message) // gRPC reuses the buffer.
		if want := []Answer{{ID: 7, Result: FromGet(get)}}; err != nil || !reflect.DeepEqual(response.Answers, want) {
			t.Errorf("%v: got %+v, %v", get, response.Answers, err)
		}
	}
}

func TestAGetAllocatesOnlyItsValue(t *testing.T) {
	const gets = 50
	message := encode(t, slices.Repeat([]*cachepb.BatchAnswer{answerOf(hit)}, gets)...)
	var request Request
	var response Response
	allocations := testing.AllocsPerRun(10, func() {
		for id := range uint64(gets) {
			request.Add(id, 500, &Query{Header: Header{Group: "users"}, Key: "ada"})
		}
		request.take()
		if err := response.decode(message); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > gets+1 {
		t.Errorf("%v allocations for %d Gets in one message", allocations, gets)
	}
}

func FuzzOnlyInvalidResponsesAreRejected(f *testing.F) {
	packed := &cachepb.Packed{Values: []byte("ab"), Lengths: []uint32{3, 0}, Sources: []cachepb.Source{1, 1}}
	packed.TtlsMs = []uint64{0, 5}
	packed.AgesMs = []uint64{1, 2}
	packed.SourceVersions = []*cachepb.PackedVersion{{Place: 1, SourceVersion: 9}}
	packed.ContentTypes = []string{"text/plain"}
	packed.Types = []uint32{1}
	message := encode(f, answerOf(hit), &cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Packed{Packed: packed}})
	message = append(message, encodeSession(f)...)
	for i := range message {
		f.Add(message[:i+1])
		f.Add(slices.Concat(message[:i], []byte{0x7f}, message[i+1:]))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		err := new(Response).decode(message)
		if err != nil && err != errPacked && proto.Unmarshal(message, new(cachepb.SessionResponse)) == nil {
			t.Error(err)
		}
	})
}
