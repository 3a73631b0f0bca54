// Keeps the lease from one node: heartbeats, acknowledgements, the move to the next stream, and the release.
// lending.proto has the rules C1 to C13.

import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";

import { type Borrowing, Lease } from "./lease.js";
import type { GetResponse, LeaseRequest, LeaseResponse, Loan, Renewal } from "./messages.js";
import { Moment } from "./moment.js";
import type { NearCache } from "./near-cache.js";
import { type EndOfProcess, unwatchProcess, watchProcess } from "./process-end.js";
import type { Session } from "./session.js";

/** A lease is renewed for this long after its last use (C10). */
const IDLE_MS = 3000;
/** No write waits longer for a lease. */
const MAX_LEASE_MS = 1000;

/** The stream that carries the lease. */
interface Carrier {
  session: Session;
  hasResponded: boolean;
  /** When the heartbeat was sent that is not answered yet. */
  heartbeat: Moment | undefined;
  /** For the next one. Without either, the lease is idle. */
  timer: NodeJS.Timeout | undefined;
}

export class LeaseKeeper implements EndOfProcess {
  readonly #cache: NearCache;
  readonly #currentSession: () => Session;
  #carrier: Carrier | undefined;
  /** Once a node has named it. */
  #lease: Lease | undefined;
  #hasLoans = false;
  /** Since the last heartbeat. It spares each hit a reading of the clock. */
  #isUsed = false;
  #usedAt = -Infinity;

  constructor(cache: NearCache, currentSession: () => Session) {
    this.#cache = cache;
    this.#currentSession = currentSession;
  }

  /** Returns whether a call that is about to be sent should ask for a loan. */
  borrow(session: Session, group: string, key: string): boolean {
    if (!this.#cache.wants(group, key)) {
      return false;
    }
    if (this.#carrier?.session !== session) {
      this.#attach(session);
    }
    this.#use();
    return true;
  }

  /** Handles the invalidations before the renewal (C3), and acknowledges them (C4). */
  handle(session: Session, { leaseId, invalidations, renewal, loans }: LeaseResponse): void {
    const carrier = this.#carrier;
    if (carrier?.session !== session) {
      return;
    }
    if (!carrier.hasResponded) {
      carrier.hasResponded = true;
      this.#adopt(leaseId);
    }
    if (loans.length > 0 && !this.#hasLoans) {
      this.#hasLoans = true;
      watchProcess(this);
    }
    invalidations.forEach((invalidation) => this.#lease?.invalidate(invalidation));
    const last = invalidations.at(-1);
    if (last !== undefined) {
      session.sendLease({ acknowledged: last.sequence });
    }
    if (renewal) {
      this.#renew(carrier, renewal);
    }
  }

  store(session: Session, call: Borrowing, response: GetResponse, loan: Loan): void {
    if (this.#carrier?.session === session && this.#carrier.hasResponded) {
      this.#lease?.store(call, response, loan);
    }
  }

  /** The stream has broken or takes no more calls. If writes may be waiting, the lease moves at once (C11). */
  leave(session: Session): void {
    const carrier = this.#carrier;
    if (carrier?.session !== session) {
      return;
    }
    this.#detach();
    if (this.#lease === undefined) {
      // Without its id, no other stream can resume it.
      session.sendLease({ release: true });
    } else if (carrier.hasResponded && this.#mayBeValid) {
      // Only after a stream that has worked, or a node that is down would be dialed in a loop.
      void Promise.resolve().then(() => this.#resume());
    }
  }

  /** Ends the lease if this stream carries it. */
  releaseFrom(session: Session): void {
    if (this.#carrier?.session === session) {
      void this.close();
    }
  }

  /** Ends the lease for good, and its stream. If writes could wait for the lease, this waits until the node knows. */
  async close(): Promise<void> {
    const session = this.#carrier?.session;
    const delaysWrites = this.#hasLoans && this.#mayBeValid;
    const nearHits = this.#lease?.takeHits();
    this.#detach();
    this.#lease = undefined;
    session?.sendLease({ release: true, nearHits });
    const confirmed = delaysWrites ? session?.probe({ timeoutMs: MAX_LEASE_MS }) : undefined;
    session?.retire();
    // Otherwise the lease has expired by now, or soon will.
    await confirmed?.catch(() => {});
  }

  /** Nothing can be sent any more. */
  exit(): void {}

  get #idleMs(): number {
    return this.#isUsed ? 0 : performance.now() - this.#usedAt;
  }

  get #mayBeValid(): boolean {
    return this.#idleMs < IDLE_MS + MAX_LEASE_MS;
  }

  readonly #use = (): void => {
    this.#isUsed = true;
    const carrier = this.#carrier;
    if (carrier !== undefined && carrier.heartbeat === undefined && carrier.timer === undefined) {
      this.#sendHeartbeat(carrier);
    }
  };

  #resume(): void {
    if (this.#carrier === undefined && this.#lease !== undefined) {
      this.#attach(this.#currentSession());
    }
  }

  #attach(session: Session): void {
    this.#detach();
    this.#carrier = { session, hasResponded: false, heartbeat: undefined, timer: undefined };
    const resume = this.#lease && { leaseId: this.#lease.id, attempt: ++this.#lease.resumes };
    this.#sendHeartbeat(this.#carrier, { resumable: true, resume });
    if (this.#hasLoans) {
      watchProcess(this);
    }
  }

  /** The next stream may reach another node, which releases the lease. So no copy is served from now on (C11). */
  #detach(): void {
    this.#lease?.suspend();
    clearTimeout(this.#carrier?.timer);
    this.#carrier = undefined;
    if (this.#hasLoans) {
      unwatchProcess(this);
    }
  }

  /** Another id means another node, or one that has forgotten the lease. The old copies then stay suspended (C12). */
  #adopt(id: Uint8Array): void {
    if (this.#lease === undefined || Buffer.compare(this.#lease.id, Buffer.from(id)) !== 0) {
      this.#lease = id.length > 0 ? new Lease(id, this.#cache, this.#use) : undefined;
    }
  }

  #sendHeartbeat(carrier: Carrier, opening: Pick<LeaseRequest, "resumable" | "resume"> = {}): void {
    if (this.#isUsed) {
      this.#isUsed = false;
      this.#usedAt = performance.now();
    }
    carrier.heartbeat = new Moment();
    carrier.session.sendLease({ ...opening, heartbeat: true, nearHits: this.#lease?.takeHits() });
  }

  #renew(carrier: Carrier, { leaseMs, nextHeartbeatMs }: Renewal): void {
    const sent = carrier.heartbeat;
    if (sent === undefined) {
      return;
    }
    this.#lease?.renew(sent, leaseMs);
    carrier.heartbeat = undefined;
    const renewIfUsed = () => {
      carrier.timer = undefined;
      if (this.#idleMs < IDLE_MS) {
        this.#sendHeartbeat(carrier);
      }
    };
    carrier.timer = setTimeout(renewIfUsed, Math.max(nextHeartbeatMs - sent.ageMs, 1)).unref();
  }
}
