// Command calls makes calls with the example's channel: calls ADDRESSES. See e2e/tests/clients/hung_node.rs.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"example/channel"
	groupcachev1 "example/generated/groupcache/v1"
)

func main() {
	var state resolver.State
	for address := range strings.SplitSeq(os.Args[1], ",") {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	nodes := manual.NewBuilderWithScheme("nodes")
	nodes.InitialState(state)
	resolver.Register(nodes)
	connection, err := channel.Open("nodes:///all")
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		method, key, _ := strings.Cut(lines.Text(), " ")
		go func() {
			value, err := call(connection, method, []byte(key))
			if err != nil {
				fmt.Printf("%q\n", err)
			} else {
				fmt.Println(string(value))
			}
		}()
	}
}

func call(connection *grpc.ClientConn, method string, key []byte) ([]byte, error) {
	if method == "Get" {
		request := &groupcachev1.GetRequest{Group: "files", Key: key}
		response, err := groupcachev1.NewCacheServiceClient(connection).Get(context.Background(), request)
		return response.GetValue(), err
	}
	request := &groupcachev1.GetOrLoadRequest{Group: "files", Key: key, LoadMs: 1000}
	response, err := groupcachev1.NewLoadTokenServiceClient(connection).GetOrLoad(context.Background(), request)
	return response.GetResponse().GetValue(), err
}
