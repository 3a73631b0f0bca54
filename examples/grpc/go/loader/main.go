// Command loader is a gRPC loader, which cache nodes call on a miss: loader ADDRESS.
package main

import (
	"context"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	loaderv1 "example/generated/groupcache/loader/v1"
)

var users = map[string]string{"ada": "Ada Lovelace", "jürgen/1": "Jürgen"}

// loader leaves LoadMany unimplemented, so nodes call Load for each key.
type loader struct {
	loaderv1.UnimplementedLoaderServiceServer
}

func (loader) Load(_ context.Context, request *loaderv1.LoadRequest) (*loaderv1.LoadResponse, error) {
	name, found := users[string(request.GetKey())]
	if !found {
		return nil, status.Error(codes.NotFound, "no such user")
	}
	return &loaderv1.LoadResponse{Outcome: &loaderv1.LoadResponse_Value{Value: []byte(name)}}, nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: loader ADDRESS")
	}
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	loaderv1.RegisterLoaderServiceServer(server, loader{})
	log.Fatal(server.Serve(listener))
}
