// Converts the statuses of gRPC calls.
package dev.groupcache.internal;

import com.google.protobuf.InvalidProtocolBufferException;
import dev.groupcache.internal.StatusDetails.Delay;
import dev.groupcache.internal.StatusDetails.Detail;
import dev.groupcache.internal.StatusDetails.Details;
import dev.groupcache.internal.StatusDetails.ErrorInfo;
import dev.groupcache.internal.StatusDetails.RetryInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.Status.Code;
import java.time.Duration;
import java.util.Objects;

final class Statuses {
    private static final Metadata.Key<byte[]> DETAILS =
            Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);

    private Statuses() {}

    static Failure failureOf(Address address, Status status, Metadata trailers) {
        Failure reported = reported(status, trailers.get(DETAILS));
        if (!reported.reason().isEmpty()) {
            return reported;
        }
        String message = reported.message();
        // gRPC has the HTTP status only in its message.
        if (message.contains("HTTP status code 413")) {
            String refusal = address + " refuses the request as too large: " + BodyLimit.ADVICE;
            return new Failure(Code.OUT_OF_RANGE, "", refusal, 0, Failure.Stage.SENT);
        }
        return switch (status.getCode()) {
            case OK -> Failure.unreachable(address.toString(), "the node closed the stream");
            case UNAVAILABLE, CANCELLED, INTERNAL, UNKNOWN -> Failure.unreachable(address.toString(), message);
            case UNIMPLEMENTED -> reported.withHint("is " + address + " a data port, or a proxy that allows the call?");
            default -> reported;
        };
    }

    private static Failure reported(Status status, byte[] details) {
        String reason = "";
        long retryAfterMillis = 0;
        try {
            for (Detail detail : Details.parseFrom(Objects.requireNonNullElse(details, new byte[0]))
                    .getDetailsList()) {
                if (detail.getTypeUrl().endsWith("/google.rpc.ErrorInfo")) {
                    ErrorInfo info = ErrorInfo.parseFrom(detail.getValue());
                    reason = info.getDomain().equals("groupcache.dev") ? info.getReason() : reason;
                } else if (detail.getTypeUrl().endsWith("/google.rpc.RetryInfo")) {
                    Delay delay = RetryInfo.parseFrom(detail.getValue()).getRetryDelay();
                    retryAfterMillis = Duration.ofSeconds(delay.getSeconds(), delay.getNanos())
                            .toMillis();
                }
            }
        } catch (InvalidProtocolBufferException | ArithmeticException e) {
            Loop.LOG.log(System.Logger.Level.DEBUG, "ignoring invalid details of a status", e);
        }
        return new Failure(status.getCode(), reason, describe(status), retryAfterMillis, Failure.Stage.SENT);
    }

    private static String describe(Status status) {
        String message = Objects.requireNonNullElse(
                status.getDescription(), status.getCode().name());
        return status.getCause() == null ? message : message + ": " + status.getCause();
    }
}
