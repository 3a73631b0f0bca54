// One node as the client sees it: its connections, and whether it answers.

import { performance } from "node:perf_hooks";
import { clearInterval, setInterval } from "node:timers";

import { Connection, type ConnectionEvents } from "./connection.js";
import { messageOf } from "./errors.js";
import { Failure } from "./failure.js";
import { LeaseKeeper } from "./lease-keeper.js";
import type { NearCache } from "./near-cache.js";
import type { Target, Transport } from "./transport.js";

/** The node timeout is counted in ticks, so that a blocked event loop, which misses them, does not blame the node. */
const TICKS = 8;
/** A silent node is probed. If it does not answer that either, so are the others. */
const PROBE_TICK = 2;
const SUSPECT_TICK = 3;
/** For this long after a failure, other nodes are preferred. */
const AVOID_MS = 5000;

/** What an endpoint needs from its cluster. */
export interface Surroundings {
  nearCache: NearCache | undefined;
  /** Any group that the client uses. */
  probedGroup(): string;
  onSuspect(): void;
  onOwners(names: readonly string[]): void;
}

export class Endpoint {
  /** The node's name in the list of owners, once it has told it. */
  node: string | undefined;
  readonly #target: Target;
  readonly #transport: Transport;
  readonly #cluster: Surroundings;
  readonly #leases: LeaseKeeper | undefined;
  /** With those that only finish their calls. */
  readonly #connections = new Set<Connection>();
  #current: Connection | undefined;
  #ticker: NodeJS.Timeout | undefined;
  #silentTicks = 0;
  #probe: Promise<void> | undefined;
  #isSuspect = false;
  #isHung = false;
  #failedAt: number | undefined;

  readonly #events: ConnectionEvents = {
    onCall: () => (this.#ticker ??= setInterval(() => this.#tick(), this.#timeoutMs / TICKS).unref()),
    onData: () => this.#heard(),
    onOwners: ({ node, owners }) => {
      if (node !== "") {
        this.node = node;
        this.#cluster.onOwners(owners);
      }
    },
    onClose: (connection) => this.#connections.delete(connection),
  };

  constructor(target: Target, transport: Transport, cluster: Surroundings) {
    this.#target = target;
    this.#transport = transport;
    this.#cluster = cluster;
    this.#leases = cluster.nearCache && new LeaseKeeper(cluster.nearCache, () => this.connection.session);
    // Calls can be routed to it only once it has told its name. The ticks end an attempt to connect that hangs.
    this.#connect();
    this.#events.onCall();
  }

  get ip(): string {
    return this.#target.ip;
  }

  get name(): string {
    return `${this.#target.url.host} (${this.#target.ip})`;
  }

  /** True from the node timeout until the next response. */
  get isHung(): boolean {
    return this.#isHung;
  }

  get isHealthy(): boolean {
    return !this.#isHung && (this.#failedAt === undefined || performance.now() - this.#failedAt >= AVOID_MS);
  }

  /** The probe that is under way. */
  get probing(): Promise<void> | undefined {
    return this.#probe;
  }

  /** The connection for new calls. */
  get connection(): Connection {
    return this.#current?.takesCalls ? this.#current : this.#connect();
  }

  avoid(): void {
    this.#failedAt = performance.now();
  }

  /** Releases the lease, and closes the connection once its calls have ended. */
  async disconnect(): Promise<void> {
    const released = this.#leases?.close();
    this.#current?.retire();
    await released;
  }

  /** Another node seems to hang. If this one does too, both are given up together, and no call waits for each in turn. */
  suspect(): void {
    if (this.#isHung || this.#isSuspect) {
      return;
    }
    this.#isSuspect = true;
    this.#silentTicks = Math.max(this.#silentTicks, SUSPECT_TICK);
    this.probe();
  }

  /** A Get that waits for a load is silent too. A node that works answers a probe at once. */
  probe(): void {
    this.#probe ??= this.#sendProbe().finally(() => (this.#probe = undefined));
  }

  get #timeoutMs(): number {
    return this.#transport.timeouts.nodeTimeoutMs;
  }

  #connect(): Connection {
    this.#current?.retire();
    this.#current = new Connection(this.#target, this.#transport, this.#events, this.#leases);
    this.#connections.add(this.#current);
    return this.#current;
  }

  async #sendProbe(): Promise<void> {
    try {
      // The ticks end it first.
      await this.connection.session.probe(
        { timeoutMs: 2 * this.#timeoutMs, isBackground: true },
        this.#cluster.probedGroup(),
      );
    } catch (error) {
      // A node that shuts down refuses connections, but still answers the calls that it has.
      if (messageOf(error).includes("ECONNREFUSED")) {
        this.#heard();
        this.avoid();
      }
    }
  }

  #heard(): void {
    this.#silentTicks = 0;
    this.#isSuspect = false;
    this.#isHung = false;
  }

  #tick(): void {
    if (!this.#isSuspect && ![...this.#connections].some((connection) => connection.isWaiting)) {
      clearInterval(this.#ticker);
      this.#ticker = undefined;
      this.#silentTicks = 0;
      return;
    }
    this.#silentTicks++;
    if (this.#silentTicks >= TICKS) {
      this.#isHung = true;
      this.#isSuspect = false;
      this.#silentTicks = 0;
      const failure = new Failure(`no answer for ${this.#timeoutMs} ms`);
      this.#connections.forEach((connection) => connection.fail(failure));
      this.#connections.clear();
    } else if (this.#silentTicks >= PROBE_TICK) {
      this.probe();
      if (this.#silentTicks === SUSPECT_TICK) {
        this.#cluster.onSuspect();
      }
    }
  }
}
