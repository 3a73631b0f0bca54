// Converts protobuf messages for gRPC, with one array for each.
package dev.groupcache.internal;

import com.google.protobuf.MessageLite;
import io.grpc.Drainable;
import io.grpc.KnownLength;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;

final class Marshaller implements MethodDescriptor.Marshaller<MessageLite> {
    private final MessageLite response;

    /** Without {@link Drainable}, gRPC would allocate a buffer to copy each message. */
    private static final class Encoded extends ByteArrayInputStream implements Drainable, KnownLength {
        Encoded(byte[] bytes) {
            super(bytes);
        }

        @Override
        public int drainTo(OutputStream target) throws IOException {
            int length = count - pos;
            target.write(buf, pos, length);
            pos = count;
            return length;
        }
    }

    private Marshaller(MessageLite response) {
        this.response = response;
    }

    static MethodDescriptor<MessageLite, MessageLite> describe(
            MethodDescriptor.MethodType type, String path, MessageLite response) {
        Marshaller marshaller = new Marshaller(response);
        return MethodDescriptor.newBuilder(marshaller, marshaller)
                .setType(type)
                .setFullMethodName(path)
                .build();
    }

    @Override
    public InputStream stream(MessageLite message) {
        return new Encoded(message.toByteArray());
    }

    @Override
    public MessageLite parse(InputStream stream) {
        try {
            byte[] bytes;
            if (stream instanceof KnownLength) {
                bytes = new byte[stream.available()];
                stream.readNBytes(bytes, 0, bytes.length);
            } else {
                bytes = stream.readAllBytes();
            }
            return response.getParserForType().parseFrom(bytes);
        } catch (IOException e) {
            throw Status.INTERNAL
                    .withDescription("invalid response")
                    .withCause(e)
                    .asRuntimeException();
        }
    }
}
