// The entry point: a cache's addresses and settings, and its groups.

import { Cluster } from "./cluster.js";
import { FailedRemovals } from "./failed-removals.js";
import { GetSlots } from "./get-slots.js";
import { GroupApi } from "./group-api.js";
import { Group } from "./group.js";
import { checkText } from "./keys.js";
import { type ClientOptions, type Timeouts, timeoutsOf } from "./options.js";
import { Remover } from "./remover.js";
import { Report } from "./report.js";

/** Create one and share it. It connects at its first call, and does not keep an idle process alive. */
export class Client {
  readonly #options: ClientOptions;
  readonly #timeouts: Timeouts;
  readonly #cluster: Cluster;
  readonly #slots: GetSlots;
  readonly #failedRemovals: FailedRemovals | undefined;
  readonly #groups = new Map<string, Group>();

  /** `address` is `host:port`, or several in an array or separated by commas. */
  constructor(address: string | readonly string[], options: ClientOptions = {}) {
    const addresses = Array.isArray(address) ? address.join() : (address as string);
    checkText("the address", addresses);
    this.#options = options;
    this.#timeouts = timeoutsOf(options);
    this.#slots = new GetSlots(this.#timeouts);
    this.#cluster = new Cluster(addresses.split(","), options, this.#timeouts.nodeTimeoutMs);
    if (options.repeatFailedRemovals ?? true) {
      this.#failedRemovals = new FailedRemovals(this.#cluster, this.#timeouts.writeTimeoutMs);
    }
  }

  group(name: string): Group {
    let group = this.#groups.get(name);
    if (group === undefined) {
      checkText("the name of a group", name);
      const api = new GroupApi(name, this.#cluster, this.#slots, this.#timeouts);
      const report = new Report(name, this.#options.onWarning);
      const remover = new Remover(api, report, this.#failedRemovals);
      group = new Group(api, report, remover, this.#options.fallback ?? true);
      this.#groups.set(name, group);
    }
    return group;
  }

  /**
   * Makes a last attempt at the removals that have failed, within the write timeout, and reports the rest as lost.
   * A process that runs out of work does that by itself, so call it before `process.exit`. Later calls still work.
   */
  async close(): Promise<void> {
    await this.#failedRemovals?.close();
  }
}
