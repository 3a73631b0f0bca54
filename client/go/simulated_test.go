// Simulated nodes that announce zones and streamed writes, for tests in virtual time.

package groupcache_test

import (
	"context"
	"fmt"
	"net"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/placement"
	"groupcache.example/client/go/internal/testlink"
)

// simulatedNode answers each Get with its name. The group "zoned" has a copy in each zone.
type simulatedNode struct {
	server *grpc.Server
	owners *cachepb.Owners
	// The status with which it refuses a Stream.
	refusal error
	// answer may return nil to leave a streamed write unanswered, or an error to end the stream.
	answer func(*cachepb.StreamRequest) (*cachepb.StreamResponse, error)
	// answerUnary, if set, answers the unary writes.
	answerUnary func(ctx context.Context, method string) (*cachepb.AttemptResult, error)

	clientZone    atomic.Value
	unary         atomic.Int64
	streamed      atomic.Int64
	streams       atomic.Int64
	openStreams   atomic.Int64
	doubtfulSets  atomic.Int64
	mu            sync.Mutex
	largestStream int
}

func applied(request *cachepb.StreamRequest) (*cachepb.StreamResponse, error) {
	response := &cachepb.StreamResponse{Id: request.Id}
	switch request.Call.(type) {
	case *cachepb.StreamRequest_Set:
		response.Answer = &cachepb.StreamResponse_Set{}
	case *cachepb.StreamRequest_Remove:
		response.Answer = &cachepb.StreamResponse_Remove{}
	case *cachepb.StreamRequest_RemoveMany:
		response.Answer = &cachepb.StreamResponse_RemoveMany{}
	}
	return response, nil
}

func simulatedNodes(zones ...string) []*simulatedNode {
	var names []string
	for i := range zones {
		names = append(names, fmt.Sprint("cache-", i))
	}
	var nodes []*simulatedNode
	for _, name := range names {
		nodes = append(nodes, &simulatedNode{answer: applied, owners: &cachepb.Owners{
			Node: name, Owners: names, Time: new(cachepb.NodeTime), StreamsWrites: true,
			Zones: zones, ZoneGroups: []uint64{placement.Hash("zoned")},
		}})
	}
	return nodes
}

// connectTo starts the nodes, and returns the group "zoned".
func connectTo(t *testing.T, config groupcache.Config, nodes ...*simulatedNode) *groupcache.Group[string] {
	return groupcache.NewGroup(connectOver(t, new(testlink.Link), config, nodes...), "zoned", groupcache.String())
}

func connectOver(t *testing.T, link *testlink.Link, config groupcache.Config, nodes ...*simulatedNode) *groupcache.Client {
	listeners := make(map[string]*bufconn.Listener)
	for i, n := range nodes {
		address := fmt.Sprint("127.0.0.1:", i+1)
		config.Address += address + ","
		listeners[address] = bufconn.Listen(1 << 20)
		n.server = grpc.NewServer(grpc.UnknownServiceHandler(n.serve))
		go n.server.Serve(listeners[address])
		t.Cleanup(n.server.Stop)
	}
	config.DialContext = link.DialContext
	link.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
		return listeners[address].DialContext(ctx)
	}
	client, err := groupcache.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	synctest.Wait()
	return client
}

func (n *simulatedNode) serve(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	switch path.Base(method) {
	case "Session":
		return n.session(stream)
	case "Stream":
		return n.stream(stream)
	case "Set":
		var request cachepb.SetRequest
		if stream.RecvMsg(&request) == nil && request.Attempt.MayHaveApplied {
			n.doubtfulSets.Add(1)
		}
		n.unary.Add(1)
	case "Remove", "RemoveMany":
		n.unary.Add(1)
	}
	if n.answerUnary == nil {
		return stream.SendMsg(new(cachepb.SetResponse))
	}
	result, err := n.answerUnary(stream.Context(), path.Base(method))
	if err != nil {
		return err
	}
	return stream.SendMsg(&cachepb.SetResponse{Attempt: result})
}

func (n *simulatedNode) session(stream grpc.ServerStream) error {
	n.clientZone.Store(strings.Join(metadata.ValueFromIncomingContext(stream.Context(), "groupcache-zone"), ","))
	hit := &cachepb.GetResponse{Outcome: &cachepb.GetResponse_Value{Value: []byte(n.owners.Node)}}
	response := &cachepb.SessionResponse{Owners: n.owners}
	var request cachepb.SessionRequest
	for stream.SendMsg(response) == nil && stream.RecvMsg(&request) == nil {
		response = new(cachepb.SessionResponse)
		for _, group := range request.Groups {
			for _, call := range group.Calls {
				response.Answers = append(response.Answers, answerWith(hit, call.Id, call.GetKeys()))
			}
		}
	}
	return nil
}

func answerWith(hit *cachepb.GetResponse, id uint64, keys *cachepb.Keys) *cachepb.BatchAnswer {
	if keys == nil {
		return &cachepb.BatchAnswer{Id: id, Answer: &cachepb.BatchAnswer_Get{Get: hit}}
	}
	many := new(cachepb.GetManyResponse)
	for range keys.Keys {
		many.Results = append(many.Results, &cachepb.KeyResult{Result: &cachepb.KeyResult_Response{Response: hit}})
	}
	return &cachepb.BatchAnswer{Id: id, Answer: &cachepb.BatchAnswer_GetMany{GetMany: many}}
}

func (n *simulatedNode) stream(stream grpc.ServerStream) error {
	n.streams.Add(1)
	if n.refusal != nil {
		return n.refusal
	}
	n.openStreams.Add(1)
	defer n.openStreams.Add(-1)
	stream.SendHeader(nil)
	const prefixBytes = 5
	received := 0
	var request cachepb.StreamRequest
	for stream.RecvMsg(&request) == nil {
		n.streamed.Add(1)
		received += prefixBytes + proto.Size(&request)
		n.mu.Lock()
		n.largestStream = max(n.largestStream, received)
		n.mu.Unlock()
		response, err := n.answer(&request)
		if err != nil {
			return err
		}
		if response != nil {
			stream.SendMsg(response)
		}
	}
	return nil
}
