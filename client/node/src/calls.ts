// The calls that a session does not carry: removals, and Gets that must not wait for a load.

import { failureOf } from "./failure.js";
import { type Channel, GrpcStream } from "./grpc-stream.js";
import { type Method, STREAM, type StreamRequest, type StreamResponse } from "./messages.js";
import type { Wait } from "./waiters.js";

/** Many calls on one stream, which takes much less CPU time than a stream for each. */
export class CallStream extends GrpcStream<StreamRequest, StreamResponse, StreamResponse> {
  #lastId = 0;

  constructor(channel: Channel) {
    super(channel, STREAM);
  }

  call({ get, remove }: Pick<StreamRequest, "get" | "remove">, wait: Wait): Promise<StreamResponse> {
    const id = ++this.#lastId;
    this.send({ id, deadlineMs: wait.timeoutMs, get, remove });
    return this.wait(id, wait);
  }

  protected receive(response: StreamResponse): void {
    this.settle(response.id.toNumber(), response.failure ? failureOf(response.failure) : response);
  }
}

export class UnaryCall<Request, Response> extends GrpcStream<Request, Response, Response> {
  readonly response: Promise<Response>;

  constructor(channel: Channel, method: Method<Request, Response>, request: Request, wait: Wait) {
    super(channel, method, wait.timeoutMs);
    this.response = this.wait(0, wait);
    this.send(request);
    this.end();
  }

  protected receive(response: Response): void {
    this.settle(0, response);
  }
}
