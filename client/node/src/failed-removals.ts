// Keeps the removals that have failed, and repeats them until they succeed.

import { clearTimeout, setTimeout } from "node:timers";
import { setImmediate as nextTurn } from "node:timers/promises";

import type { Cluster } from "./cluster.js";
import { CacheError, isUnavailable, messageOf } from "./errors.js";
import { reasonOf } from "./failure.js";
import type { Collection, GroupApi } from "./group-api.js";
import { type EndOfProcess, unwatchProcess, watchProcess } from "./process-end.js";
import type { LossCause, Report } from "./report.js";

/** These bound the memory. A removal by tag or prefix also costs the cache more, because it goes to every node. */
const MAX_KEYS = 10_000;
const MAX_TAGS_AND_PREFIXES = 1000;
const FIRST_PAUSE_MS = 100;
const MAX_PAUSE_MS = 2000;

export interface FailedRemoval {
  api: GroupApi;
  collection: Collection;
  name: string;
  /** That of its group. */
  report: Report;
  /** Most calls of `set` follow a miss and have nothing to remove, so they give way to other removals. */
  isOfSet?: boolean;
}

interface Removal extends FailedRemoval {
  id: string;
}

type Result = { outcome: "done" | "unavailable" } | { outcome: "refused"; reason: string };

export class FailedRemovals implements EndOfProcess {
  readonly #cluster: Cluster;
  readonly #timeoutMs: number;
  /** By id, in the order in which they are repeated. An id is in at most one of them. */
  readonly #removals = new Map<string, Removal>();
  readonly #ofSets = new Map<string, Removal>();
  #keys = 0;
  #isRepeating = false;
  #pauseMs = FIRST_PAUSE_MS;
  #endPause = () => {};
  #closing: Promise<void> | undefined;
  #endClosing = () => {};

  constructor(cluster: Cluster, writeTimeoutMs: number) {
    this.#cluster = cluster;
    this.#timeoutMs = writeTimeoutMs;
    cluster.onRecovery = () => this.#hurry();
  }

  add(failed: FailedRemoval): void {
    const removal = { ...failed, id: JSON.stringify([failed.api.group, failed.collection, failed.name]) };
    const isKey = removal.collection === "keys";
    const isFull = isKey ? this.#keys >= MAX_KEYS : this.#size - this.#keys >= MAX_TAGS_AND_PREFIXES;
    if (isFull && this.#find(removal.id) === undefined) {
      const lost = (isKey && !removal.isOfSet ? firstOf(this.#ofSets) : undefined) ?? removal;
      const limits = `${MAX_KEYS} keys and ${MAX_TAGS_AND_PREFIXES} tags or prefixes`;
      lost.report.lostRemoval("full", `a client keeps at most ${limits}`);
      if (lost === removal) {
        return;
      }
      this.#delete(lost.id);
    }
    this.#append(this.#removals.has(removal.id) ? { ...removal, isOfSet: false } : removal);
    if (!this.#isRepeating) {
      void this.#repeatAll();
    }
  }

  /** Delivers the list until a repeat fails or the write timeout has passed, and gives up the rest. */
  async close(): Promise<void> {
    if (this.#size === 0) {
      return;
    }
    this.#closing ??= this.#lastAttempt();
    await this.#closing;
    // Node.js prints a warning a little later, and the caller may be about to exit.
    await nextTurn();
  }

  exit(): void {
    this.#giveUp("exit", "the process has exited without waiting for close()");
  }

  async #lastAttempt(): Promise<void> {
    let timer;
    await new Promise<void>((resolve) => {
      this.#endClosing = resolve;
      // Unlike the repeats, it keeps the process alive.
      timer = setTimeout(resolve, this.#timeoutMs);
      this.#hurry();
    });
    clearTimeout(timer);
    this.#closing = undefined;
    this.#giveUp("closed", "the last attempt has failed, at close() or at the end of the process");
  }

  async #repeatAll(): Promise<void> {
    this.#isRepeating = true;
    this.#pauseMs = FIRST_PAUSE_MS;
    watchProcess(this);
    for (let removal = this.#next(); removal !== undefined; removal = this.#next(removal)) {
      const isLastAttempt = this.#closing !== undefined;
      // Probes that overlapped from one repeat to the next would keep the process alive for ever.
      if ((await this.#repeat(removal)) || (await this.#cluster.waitForProbes())) {
        this.#pauseMs = FIRST_PAUSE_MS;
      } else if (isLastAttempt) {
        this.#endClosing();
        await this.#closing;
      } else if (this.#closing === undefined) {
        await this.#pause();
      }
    }
    this.#isRepeating = false;
    unwatchProcess(this);
    this.#endClosing();
  }

  #next(previous?: Removal): Removal | undefined {
    // A removal that keeps failing, as in another group, must not block those of sets for ever.
    const isTurnOfSets = previous !== undefined && this.#removals.has(previous.id) && this.#closing === undefined;
    return (isTurnOfSets ? firstOf(this.#ofSets) : undefined) ?? firstOf(this.#removals) ?? firstOf(this.#ofSets);
  }

  /** Returns false if the cache is unavailable. */
  async #repeat(removal: Removal): Promise<boolean> {
    const result = await send(removal);
    // If it has failed again meanwhile, this repeat may have preceded that change of the source, so it does not count.
    if (this.#find(removal.id) === removal) {
      this.#delete(removal.id);
      if (result.outcome === "unavailable") {
        // Behind the others, which may be for a group that works.
        this.#append(removal);
      } else if (result.outcome === "refused") {
        removal.report.lostRemoval("refused", result.reason);
      }
    }
    return result.outcome !== "unavailable";
  }

  #pause(): Promise<void> {
    // The jitter keeps clients that have failed together from coming back together.
    const delayMs = this.#pauseMs * (0.5 + Math.random() / 2);
    this.#pauseMs = Math.min(2 * this.#pauseMs, MAX_PAUSE_MS);
    return new Promise((resolve) => {
      this.#endPause = resolve;
      setTimeout(resolve, delayMs).unref();
    });
  }

  #hurry(): void {
    this.#pauseMs = FIRST_PAUSE_MS;
    this.#endPause();
  }

  #giveUp(cause: LossCause, reason: string): void {
    for (const { id, report } of [...this.#removals.values(), ...this.#ofSets.values()]) {
      this.#delete(id);
      report.lostRemoval(cause, reason);
    }
  }

  get #size(): number {
    return this.#removals.size + this.#ofSets.size;
  }

  #find(id: string): Removal | undefined {
    return this.#removals.get(id) ?? this.#ofSets.get(id);
  }

  #listOf(removal: Removal): Map<string, Removal> {
    return removal.isOfSet ? this.#ofSets : this.#removals;
  }

  #append(removal: Removal): void {
    this.#delete(removal.id);
    this.#listOf(removal).set(removal.id, removal);
    this.#count(removal, 1);
  }

  #delete(id: string): void {
    const removal = this.#find(id);
    if (removal !== undefined) {
      this.#listOf(removal).delete(id);
      this.#count(removal, -1);
    }
  }

  #count({ collection, report }: Removal, change: number): void {
    report.stats.pendingRemovals += change;
    if (collection === "keys") {
      this.#keys += change;
    }
  }
}

function firstOf(list: Map<string, Removal>): Removal | undefined {
  return list.values().next().value;
}

async function send({ api, collection, name }: Removal): Promise<Result> {
  try {
    await api.repeat(collection, name);
    return { outcome: "done" };
  } catch (error) {
    // A node means a key-value group, or a name that no entry can have. Nothing is lost then.
    if (error instanceof CacheError && error.code === "invalid" && reasonOf(error) !== "") {
      return { outcome: "done" };
    }
    if (isUnavailable(error) && reasonOf(error) !== "UNSUPPORTED") {
      return { outcome: "unavailable" };
    }
    return { outcome: "refused", reason: messageOf(error) };
  }
}
