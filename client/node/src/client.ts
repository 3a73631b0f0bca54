// The entry point: a cache's addresses and settings, and its groups.

import { Cluster } from "./cluster.js";
import { FailedRemovals } from "./failed-removals.js";
import { GetSlots } from "./get-slots.js";
import { GroupApi } from "./group-api.js";
import { Group } from "./group.js";
import { checkText } from "./keys.js";
import { CLIENT_OPTIONS, knownOptions, TLS_OPTIONS } from "./option-names.js";
import { bypassOf, type ClientOptions, type Timeouts, timeoutsOf } from "./options.js";
import { Reader } from "./reader.js";
import { Remover } from "./remover.js";
import { Report } from "./report.js";
import { Results } from "./results.js";
import { SameTick } from "./same-tick.js";
import { Warnings } from "./warnings.js";
import { Writer } from "./writer.js";

/** Create one and share it. It connects at its first call, and does not keep an idle process alive. */
export class Client {
  readonly #options: ClientOptions;
  readonly #timeouts: Timeouts;
  readonly #cluster: Cluster;
  readonly #slots: GetSlots;
  readonly #failedRemovals: FailedRemovals | undefined;
  readonly #bypass: () => boolean;
  readonly #sameTicks = { gets: new SameTick("gets"), results: new SameTick("results") };
  readonly #groups = new Map<string, Group>();

  /** `address` is `host:port`, or several in an array or separated by commas. */
  constructor(address: string | readonly string[], options: ClientOptions = {}) {
    const addresses = Array.isArray(address) ? address.join() : (address as string);
    checkText("the address", addresses);
    this.#options = checkedOptions(options);
    this.#timeouts = timeoutsOf(this.#options);
    this.#bypass = bypassOf(this.#options);
    this.#slots = new GetSlots(this.#timeouts);
    this.#cluster = new Cluster(addresses.split(","), this.#options, this.#timeouts.nodeTimeoutMs);
    if (this.#options.repeatFailedRemovals ?? true) {
      this.#failedRemovals = new FailedRemovals(this.#cluster, this.#timeouts.writeTimeoutMs);
    }
  }

  group(name: string): Group {
    let group = this.#groups.get(name);
    if (group === undefined) {
      checkText("the name of a group", name);
      const api = new GroupApi(name, this.#cluster, this.#slots, this.#timeouts);
      const report = new Report(name, this.#options.onWarning);
      const remover = new Remover(api, report, this.#failedRemovals, this.#options.mode === "off");
      const results = new Results(api, report);
      const reader = new Reader(api, report, results, this.#sameTicks, this.#options.fallback ?? true);
      const writer = new Writer(api, report, results, reader, remover, this.#bypass);
      group = new Group(report, reader, writer, remover, this.#bypass);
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

function checkedOptions(given: ClientOptions): ClientOptions {
  const warnings = new Warnings(given?.onWarning);
  const options = knownOptions(given, CLIENT_OPTIONS, (message) => warnings.once(message, `new Client: ${message}`));
  if (typeof options.tls === "object") {
    knownOptions(options.tls, TLS_OPTIONS, (message) => warnings.once(message, `tls of new Client: ${message}`));
  }
  return options;
}
