// The end of a write.
package dev.groupcache.internal;

import com.google.protobuf.MessageLite;

/** It has either a response or a failure. {@code mayHaveApplied} is about the failure. */
public record WriteResult(MessageLite response, Failure failure, boolean mayHaveApplied) {}
