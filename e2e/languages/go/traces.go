package main

import (
	"context"
	"fmt"
	"net/http"
	"os"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func traceHTTP(address string) error {
	return traced(func(ctx context.Context) error {
		client := &http.Client{Transport: otelhttp.NewTransport(http.DefaultTransport)}
		return getHTTP(ctx, client, address, os.Getenv("KEY"))
	})
}

func traceGRPC(address string) error {
	return traced(func(ctx context.Context) error {
		connection, err := grpc.NewClient(address, grpc.WithStatsHandler(otelgrpc.NewClientHandler()),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer connection.Close()
		_, err = getGRPC(ctx, connection, "counters", os.Getenv("KEY"))
		return err
	})
}

// traced runs get within a new trace, sends the spans to the collector, and prints the id of the trace.
func traced(get func(context.Context) error) error {
	exporter, err := otlptracehttp.New(context.Background())
	if err != nil {
		return err
	}
	provider := sdk.NewTracerProvider(sdk.WithBatcher(exporter))
	otel.SetTracerProvider(provider)
	otel.SetTextMapPropagator(propagation.TraceContext{})
	ctx, span := provider.Tracer("languages").Start(context.Background(), "checkout")
	if err := get(ctx); err != nil {
		return err
	}
	span.End()
	fmt.Println(span.SpanContext().TraceID())
	return provider.Shutdown(context.Background())
}
