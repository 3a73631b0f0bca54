// Command languages is a test client and a test loader, with the libraries that applications in Go use.
//
//	languages load-http ADDRESS    serves loads; closes each connection after a second
//	languages load-grpc ADDRESS    the same over gRPC
//	languages call-http ADDRESS    calls nodes until standard input ends, then prints how many calls failed
//	languages call-grpc ADDRESSES  the same over gRPC, at all of the nodes: host:port,host:port
//	languages measure-grpc ADDRESS is a client in `cargo xtask bench`, with the keys in the file ORDER
//	languages trace-http ADDRESS   gets the key KEY within a trace of OpenTelemetry, and prints the id of the trace
//	languages trace-grpc ADDRESS   the same over gRPC
//
// SERVICE_CONFIG is the path of the documented service config. xtask adds the code generated for examples/grpc/go.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	loaderv1 "languages/generated/groupcache/loader/v1"
	groupcachev1 "languages/generated/groupcache/v1"
)

const (
	// The age at which a loader closes a connection.
	maxAge = time.Second
	// The numbers of callers with short pauses, and of callers that leave their connections idle for up to 3 s.
	busy, idle = 8, 8
	keys       = 900
	deadline   = 5 * time.Second
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: languages load-http|load-grpc|call-http|call-grpc|measure-grpc|trace-http|trace-grpc ADDRESS")
	}
	roles := map[string]func(string) error{
		"load-http": loadHTTP, "load-grpc": loadGRPC, "call-http": callHTTP, "call-grpc": callGRPC,
		"trace-http": traceHTTP, "trace-grpc": traceGRPC, "measure-grpc": measureGRPC,
	}
	role, known := roles[os.Args[1]]
	if !known {
		log.Fatalf("unknown role %q", os.Args[1])
	}
	if err := role(os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

type opened struct{}

func loadHTTP(address string) error {
	server := http.Server{
		Addr: address,
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return context.WithValue(ctx, opened{}, time.Now())
		},
		Handler: http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
			if since, ok := request.Context().Value(opened{}).(time.Time); ok && time.Since(since) > maxAge {
				answer.Header().Set("Connection", "close")
			}
			fmt.Fprint(answer, strings.TrimPrefix(request.URL.Path, "/"))
		}),
	}
	return server.ListenAndServe()
}

type loader struct {
	loaderv1.UnimplementedLoaderServiceServer
}

func (loader) Load(_ context.Context, request *loaderv1.LoadRequest) (*loaderv1.LoadResponse, error) {
	return &loaderv1.LoadResponse{Outcome: &loaderv1.LoadResponse_Value{Value: request.GetKey()}}, nil
}

func loadGRPC(address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	age := keepalive.ServerParameters{MaxConnectionAge: maxAge, MaxConnectionAgeGrace: 5 * time.Second}
	server := grpc.NewServer(grpc.KeepaliveParams(age))
	loaderv1.RegisterLoaderServiceServer(server, loader{})
	return server.Serve(listener)
}

func callHTTP(address string) error {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: busy + idle}}
	return call(func(ctx context.Context, key string) error { return getHTTP(ctx, client, address, key) })
}

func getHTTP(ctx context.Context, client *http.Client, address, key string) error {
	target := "http://" + address + "/v1/groups/counters/keys/" + url.PathEscape(key)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return err
	}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", answer.Status, text)
	}
	return err
}

func callGRPC(addresses string) error {
	get, err := connectGRPC(addresses)
	if err != nil {
		return err
	}
	return call(func(ctx context.Context, key string) error {
		_, err := get(ctx, "counters", key)
		return err
	})
}

// connectGRPC returns a function that gets a value, with the documented service config.
func connectGRPC(addresses string) (func(ctx context.Context, group, key string) ([]byte, error), error) {
	config, err := os.ReadFile(os.Getenv("SERVICE_CONFIG"))
	if err != nil {
		return nil, err
	}
	nodes := manual.NewBuilderWithScheme("nodes")
	var state resolver.State
	for _, address := range strings.Split(addresses, ",") {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	nodes.InitialState(state)
	connection, err := grpc.NewClient("nodes:///all", grpc.WithResolvers(nodes),
		grpc.WithDefaultServiceConfig(string(config)), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, group, key string) ([]byte, error) {
		return getGRPC(ctx, connection, group, key)
	}, nil
}

func getGRPC(ctx context.Context, connection *grpc.ClientConn, group, key string) ([]byte, error) {
	request := &groupcachev1.GetRequest{Group: group, Key: []byte(key)}
	answer, err := groupcachev1.NewCacheServiceClient(connection).Get(ctx, request)
	if err != nil {
		return nil, err
	}
	if _, found := answer.GetOutcome().(*groupcachev1.GetResponse_Value); !found {
		return nil, fmt.Errorf("no value for %s", key)
	}
	return answer.GetValue(), nil
}

// call gets keys until standard input ends, and prints the numbers of calls and failures.
func call(get func(ctx context.Context, key string) error) error {
	stop := make(chan struct{})
	var (
		callers sync.WaitGroup
		lock    sync.Mutex
		result  = struct {
			Calls  int      `json:"calls"`
			Failed int      `json:"failed"`
			Why    []string `json:"why"`
		}{Why: []string{}}
	)
	for caller := range busy + idle {
		callers.Go(func() {
			for {
				pause := 10 * time.Millisecond
				if caller >= busy {
					pause = rand.N(3 * time.Second)
				}
				select {
				case <-stop:
					return
				case <-time.After(pause):
				}
				ctx, cancel := context.WithTimeout(context.Background(), deadline)
				err := get(ctx, fmt.Sprintf("key-%d", rand.N(keys)))
				cancel()
				lock.Lock()
				result.Calls++
				if err != nil {
					result.Failed++
					if len(result.Why) < 5 {
						result.Why = append(result.Why, time.Now().Format(time.TimeOnly)+" "+err.Error())
					}
				}
				lock.Unlock()
			}
		})
	}
	// The scenario waits for this line.
	fmt.Fprintln(os.Stderr, "calling")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	close(stop)
	callers.Wait()
	return json.NewEncoder(os.Stdout).Encode(result)
}
