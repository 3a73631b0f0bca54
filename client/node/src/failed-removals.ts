// Keeps the removals that have failed, and repeats them until they succeed.

import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import { setImmediate as nextTurn } from "node:timers/promises";

import type { Cluster } from "./cluster.js";
import { type Collection, errorOf, problemOf, READ_THROUGH_ONLY, type Response } from "./messages.js";
import { type EndOfProcess, unwatchProcess, watchProcess } from "./process-end.js";
import type { LossCause, Report } from "./report.js";

/** These bound the memory. A removal by tag or prefix also costs the cache more, because it goes to every node. */
const MAX_KEYS = 10_000;
const MAX_TAGS_AND_PREFIXES = 1000;
const FIRST_PAUSE_MS = 100;
const MAX_PAUSE_MS = 2000;

export interface Removal {
  collection: Collection;
  path: string;
  /** That of its group. */
  report: Report;
  /** Most calls of `set` follow a miss and have nothing to remove, so they give way to other removals. */
  isOfSet?: boolean;
}

type Result = { outcome: "done" | "unavailable" } | { outcome: "refused"; reason: string };

export class FailedRemovals implements EndOfProcess {
  readonly #cluster: Cluster;
  readonly #timeoutMs: number;
  /** By path, in the order in which they are repeated. A path is in at most one of them. */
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

  add(removal: Removal): void {
    const isKey = removal.collection === "keys";
    const isFull = isKey ? this.#keys >= MAX_KEYS : this.#size - this.#keys >= MAX_TAGS_AND_PREFIXES;
    if (isFull && this.#find(removal.path) === undefined) {
      const lost = (isKey && !removal.isOfSet ? firstOf(this.#ofSets) : undefined) ?? removal;
      const limits = `${MAX_KEYS} keys and ${MAX_TAGS_AND_PREFIXES} tags or prefixes`;
      lost.report.lostRemoval("full", `a client keeps at most ${limits}`);
      if (lost === removal) {
        return;
      }
      this.#delete(lost.path);
    }
    this.#append(this.#removals.has(removal.path) ? { ...removal, isOfSet: false } : removal);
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
    const isTurnOfSets = previous !== undefined && this.#removals.has(previous.path) && this.#closing === undefined;
    return (isTurnOfSets ? firstOf(this.#ofSets) : undefined) ?? firstOf(this.#removals) ?? firstOf(this.#ofSets);
  }

  /** Returns false if the cache is unavailable. */
  async #repeat(removal: Removal): Promise<boolean> {
    const result = await this.#send(removal);
    // If it has failed again meanwhile, this repeat may have preceded that change of the source, so it does not count.
    if (this.#find(removal.path) === removal) {
      this.#delete(removal.path);
      if (result.outcome === "unavailable") {
        // Behind the others, which may be for a group that works.
        this.#append(removal);
      } else if (result.outcome === "refused") {
        removal.report.lostRemoval("refused", result.reason);
      }
    }
    return result.outcome !== "unavailable";
  }

  async #send({ collection, path }: Removal): Promise<Result> {
    const headers = collection === "keys" ? READ_THROUGH_ONLY : {};
    const request = { purpose: "repeat", method: "DELETE", path, headers, timeoutMs: this.#timeoutMs } as const;
    let reply;
    try {
      reply = await this.#cluster.send(request, { deadline: performance.now() + this.#timeoutMs });
    } catch {
      return { outcome: "unavailable" };
    }
    return resultOf(reply.response);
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
    for (const { path, report } of [...this.#removals.values(), ...this.#ofSets.values()]) {
      this.#delete(path);
      report.lostRemoval(cause, reason);
    }
  }

  get #size(): number {
    return this.#removals.size + this.#ofSets.size;
  }

  #find(path: string): Removal | undefined {
    return this.#removals.get(path) ?? this.#ofSets.get(path);
  }

  #listOf(removal: Removal): Map<string, Removal> {
    return removal.isOfSet ? this.#ofSets : this.#removals;
  }

  #append(removal: Removal): void {
    this.#delete(removal.path);
    this.#listOf(removal).set(removal.path, removal);
    this.#count(removal, 1);
  }

  #delete(path: string): void {
    const removal = this.#find(path);
    if (removal !== undefined) {
      this.#listOf(removal).delete(path);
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

function resultOf(response: Response): Result {
  if (response.status === 204) {
    return { outcome: "done" };
  }
  const { code, message } = errorOf(response);
  const { type } = problemOf(response);
  // A node means a key-value group, or a name that no entry can have. Nothing is lost then.
  if (code === "invalid" && type !== "") {
    return { outcome: "done" };
  }
  if (code === "unavailable" && type !== "unsupported") {
    return { outcome: "unavailable" };
  }
  return { outcome: "refused", reason: message };
}
