// Connects the encoding to gRPC.

package wire

import "google.golang.org/grpc/mem"

// Codec is the gRPC codec of a stream that sends a *Request and receives a *Response.
type Codec struct{}

// Name returns the content subtype.
func (Codec) Name() string {
	return "proto"
}

// Marshal encodes a *Request, and empties it.
func (Codec) Marshal(request any) (mem.BufferSlice, error) {
	r := request.(*Request)
	return mem.BufferSlice{mem.SliceBuffer(r.take())}, r.err
}

// Unmarshal overwrites a *Response.
func (Codec) Unmarshal(data mem.BufferSlice, response any) error {
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	return response.(*Response).decode(buffer.ReadOnlyData())
}
