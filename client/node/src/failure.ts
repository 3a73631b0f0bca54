// Why a request has failed, and what that means for the application.

import type { IncomingHttpHeaders } from "node:http2";
import { unescape } from "node:querystring";

import { CacheError, type ErrorCode } from "./errors.js";
import { ERROR_INFO, type FailureMessage, STATUS } from "./messages.js";

/** The gRPC status codes, by number. */
export const CODES = [
  ...["OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS"],
  ...["PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED"],
  ...["INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED"],
];

const ERROR_CODES: Record<string, ErrorCode> = {
  UNAUTHENTICATED: "not-allowed",
  PERMISSION_DENIED: "not-allowed",
  INVALID_ARGUMENT: "invalid",
  FAILED_PRECONDITION: "invalid",
  OUT_OF_RANGE: "invalid",
};

const NO_ROUTE = "so it is not the cache's data port (8080 by default), or a proxy has no route to it";

/** The status of a node, or an error on the way to it. */
export class Failure extends CacheError {
  /** Empty unless a node has reported the failure. */
  readonly reason: string;
  /** True if the node has certainly not started the request. */
  isUnsent = false;

  constructor(message: string, code: ErrorCode = "unavailable", reason = "") {
    super(code, message);
    this.reason = reason;
  }

  /** True if another node may do better. It would not for an overloaded cache or a failed load. */
  get isOfNode(): boolean {
    return this.code === "unavailable" && (this.reason === "" || this.reason === "NOT_READY");
  }

  get mayHaveApplied(): boolean {
    return !this.isUnsent && ["", "PARTIAL", "DEADLINE"].includes(this.reason);
  }
}

export function reasonOf(error: unknown): string {
  return error instanceof Failure ? error.reason : "";
}

export function failureOf({ code, message, reason }: FailureMessage): Failure {
  const name = CODES[code] ?? "UNKNOWN";
  if (name === "UNIMPLEMENTED" && reason === "") {
    return new Failure(`it answered ${name}, ${NO_ROUTE}`);
  }
  // The application has not chosen the source version of a set, so it could not follow the node's advice.
  const advice = message.replace("omit the source version", "use a group with loader: Caller");
  const errorCode = reason === "UNKNOWN_GROUP" ? "unknown-group" : ERROR_CODES[name];
  const failure = new Failure(`the cache answered ${name}: ${advice}`, errorCode, reason);
  failure.isUnsent = message.includes("open another stream");
  return failure;
}

/** Returns the failure that a response's headers or trailers state, if any. */
export function failureIn(headers: IncomingHttpHeaders): Failure | undefined {
  const code = Number(headers["grpc-status"] ?? 0);
  if (code !== 0) {
    const message = unescape(String(headers["grpc-message"] ?? ""));
    return failureOf({ code, message, reason: reasonIn(String(headers["grpc-status-details-bin"] ?? "")) });
  }
  const status = Number(headers[":status"] ?? 200);
  if (status === 401 || status === 403) {
    return new Failure(`the cache or a proxy answered ${status}`, "not-allowed");
  }
  return status === 200 ? undefined : new Failure(`it answered ${status}${status === 404 ? `, ${NO_ROUTE}` : ""}`);
}

function reasonIn(details: string): string {
  try {
    const status = STATUS.decode(Buffer.from(details, "base64"));
    const info = status.details.find(({ typeUrl }) => typeUrl.endsWith("/google.rpc.ErrorInfo"));
    return info === undefined ? "" : ERROR_INFO.decode(info.value).reason;
  } catch {
    return "";
  }
}

/** For a stream that has ended without a status. With `lacksHttp2`, the peer has sent no HTTP/2 settings. */
export function transportFailure(error: Error | undefined, lacksHttp2: boolean): Failure {
  if (lacksHttp2) {
    return new Failure(
      "it does not answer in HTTP/2, so it is not the cache's data port, requires TLS, or is a proxy without gRPC",
    );
  }
  const failure = new Failure(error?.message ?? "the stream has ended without an answer");
  failure.isUnsent = failure.message.includes("NGHTTP2_REFUSED_STREAM");
  return failure;
}
