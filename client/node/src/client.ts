// The entry point: a cache's addresses and settings, and its groups.

import { CacheManager } from "./cache-manager.js";
import { Cluster } from "./cluster.js";
import { FailedRemovals } from "./failed-removals.js";
import { GroupApi } from "./group-api.js";
import { Group } from "./group.js";
import { checkText } from "./keys.js";
import { NearCache } from "./near-cache.js";
import { checkOptionNames, CLIENT_OPTIONS, TLS_OPTIONS } from "./option-names.js";
import {
  bypassOf,
  type CacheManagerOptions,
  type ClientOptions,
  nearCacheBytesOf,
  type Timeouts,
  timeoutsOf,
} from "./options.js";
import { Reader } from "./reader.js";
import { Remover } from "./remover.js";
import { Report } from "./report.js";
import { Results } from "./results.js";
import { SameTick } from "./same-tick.js";
import { Writer } from "./writer.js";

interface GroupParts {
  group: Group;
  writer: Writer;
  report: Report;
}

/** Create one and share it. It connects at its first call, and does not keep an idle process alive. */
export class Client {
  readonly #options: ClientOptions;
  readonly #timeouts: Timeouts;
  readonly #nearCache: NearCache | undefined;
  readonly #cluster: Cluster;
  readonly #failedRemovals: FailedRemovals | undefined;
  readonly #bypass: () => boolean;
  readonly #sameTicks = { gets: new SameTick("gets"), results: new SameTick("results") };
  readonly #groups = new Map<string, GroupParts>();

  /** `address` is `host:port`, or several in an array or separated by commas. */
  constructor(address: string | readonly string[], options: ClientOptions = {}) {
    const addresses = Array.isArray(address) ? address.join() : (address as string);
    checkText("the address", addresses);
    checkOptionNames("Client", options, CLIENT_OPTIONS);
    if (typeof options.tls === "object") {
      checkOptionNames("tls", options.tls, TLS_OPTIONS);
    }
    this.#options = options;
    this.#timeouts = timeoutsOf(this.#options);
    this.#bypass = bypassOf(this.#options);
    const nearCacheBytes = nearCacheBytesOf(this.#options);
    this.#nearCache = nearCacheBytes > 0 ? new NearCache(nearCacheBytes) : undefined;
    this.#cluster = new Cluster(addresses.split(","), this.#options, this.#timeouts, this.#nearCache);
    if (this.#options.repeatFailedRemovals ?? true) {
      this.#failedRemovals = new FailedRemovals(this.#cluster, this.#timeouts.writeTimeoutMs);
    }
  }

  group(name: string): Group {
    return this.#partsOf(name).group;
  }

  /** The group with the interface of cache-manager, for NestJS. */
  cacheManager(name: string, options: CacheManagerOptions = {}): CacheManager {
    const { group, writer, report } = this.#partsOf(name);
    return new CacheManager(group, writer, report, () => this.close(), options);
  }

  /**
   * Makes a last attempt at the removals that have failed, within the write timeout, and reports the rest as lost.
   * Then it releases the leases of the near cache, so that no write waits for them.
   * A process that runs out of work does both by itself, so call it before `process.exit`. Later calls still work.
   */
  async close(): Promise<void> {
    await this.#failedRemovals?.close();
    await this.#cluster.disconnect();
  }

  #partsOf(name: string): GroupParts {
    let parts = this.#groups.get(name);
    if (parts === undefined) {
      checkText("the name of a group", name);
      const api = new GroupApi(name, this.#cluster, this.#timeouts, this.#nearCache);
      const report = new Report(name, this.#options.onWarning);
      const isOff = this.#options.mode === "off";
      const remover = new Remover(api, report, this.#failedRemovals, isOff);
      const results = new Results(api, report);
      const reader = new Reader(api, report, results, this.#sameTicks, this.#options.fallback ?? true);
      const writer = new Writer(api, report, results, reader, remover, this.#bypass);
      parts = { group: new Group(report, reader, writer, remover, this.#bypass, isOff), writer, report };
      this.#groups.set(name, parts);
    }
    return parts;
  }
}
