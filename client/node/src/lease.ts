// A lease from one node, which decides whether that node's copies may be served. lending.proto has the rules C1 to C13.

import type { Entry } from "./format.js";
import { type GetResponse, type Invalidation, type Loan, type NearHits, remainingMsOf } from "./messages.js";
import { Moment } from "./moment.js";
import type { NearCache } from "./near-cache.js";
import { Tombstones } from "./tombstones.js";

/** A report names a sample of the keys, so that the node does not evict the entries that are read most. */
const MAX_SAMPLED_KEYS = 64;
const MAX_SAMPLED_BYTES = 8 << 10;
/** How long a copy stays out of the sample, which lets the others in. */
const SAMPLE_PAUSE_MS = 10_000;

export interface Copy extends Entry {
  readonly lease: Lease;
  readonly group: BorrowedGroup;
  readonly tags: readonly string[];
  /** That of the loan. */
  readonly sequence: number;
  /** No tombstone up to this sequence covers it. */
  checked: number;
  /** When its call was sent. The following times count from then. */
  readonly sent: Moment;
  readonly loanMs: number;
  readonly ttlMs: number;
  sampleDueMs: number;
}

interface BorrowedGroup {
  readonly tombstones: Tombstones;
  unreported: NearHits;
}

/** A call whose answer has a loan. */
export interface Borrowing {
  group: string;
  key: string;
  sent: Moment;
}

export class Lease {
  readonly id: Uint8Array;
  /** The attempts so far to move it to another stream. */
  resumes = 0;
  readonly #cache: NearCache;
  readonly #onUse: () => void;
  readonly #groups = new Map<string, BorrowedGroup>();
  #renewed = new Moment();
  #validMs = -Infinity;
  /** The sequence of the last invalidation. */
  #handled = 0;
  #recalledBelow = 0;
  #sampledBytes = 0;

  constructor(id: Uint8Array, cache: NearCache, onUse: () => void) {
    this.id = new Uint8Array(id);
    this.#cache = cache;
    this.#onUse = onUse;
  }

  /** C1. No timer ends a lease, because a blocked event loop runs none. */
  allows(copy: Copy, key: string, now: Moment): boolean {
    if (copy.sequence < this.#recalledBelow || copy.sent.ageAt(now) >= copy.loanMs) {
      return false;
    }
    const { tombstones } = copy.group;
    if (copy.checked < tombstones.latest) {
      if (tombstones.cover(key, copy.tags, copy.checked)) {
        return false;
      }
      copy.checked = tombstones.latest;
    }
    this.#onUse();
    return this.#renewed.ageAt(now) < this.#validMs;
  }

  /** C2. A renewal never shortens the lease. */
  renew(heartbeatSent: Moment, leaseMs: number): void {
    if (leaseMs > 0 && leaseMs > this.#validMs - this.#renewed.ageAt(heartbeatSent)) {
      this.#renewed = heartbeatSent;
      this.#validMs = leaseMs;
    }
  }

  /** Its copies are not served until the next renewal, if there is one. */
  suspend(): void {
    this.#validMs = -Infinity;
  }

  /** C3. */
  invalidate(invalidation: Invalidation): void {
    const sequence = invalidation.sequence.toNumber();
    this.#recalledBelow = Math.max(this.#recalledBelow, invalidation.recallBelow.toNumber());
    // A resumed lease gets invalidations again. They must not lower the sequences of the tombstones.
    if (sequence < this.#handled) {
      return;
    }
    this.#handled = sequence;
    this.#groups.get(invalidation.group)?.tombstones.add(sequence, invalidation);
    for (const key of invalidation.keys) {
      this.#cache.delete(invalidation.group, Buffer.from(key).toString());
    }
  }

  /** Keeps a value, unless an invalidation may have overtaken it (C5). */
  store({ group, key, sent }: Borrowing, response: GetResponse, loan: Loan): void {
    const sequence = loan.sequence.toNumber();
    if (sequence < this.#handled) {
      return;
    }
    this.#cache.set(group, key, {
      contentType: response.contentType,
      // A view would keep the whole message in memory.
      body: new Uint8Array(response.value),
      lease: this,
      group: this.#groupOf(group),
      tags: loan.tags,
      sequence,
      checked: sequence,
      sent,
      loanMs: loan.ttlMs.toNumber() || Infinity,
      ttlMs: remainingMsOf(response),
      sampleDueMs: -Infinity,
    });
  }

  countHit(copy: Copy, key: string): void {
    const { unreported } = copy.group;
    unreported.hits++;
    if (unreported.keys.length >= MAX_SAMPLED_KEYS) {
      return;
    }
    const ageMs = copy.sent.ageAt(this.#renewed);
    if (ageMs >= copy.sampleDueMs && this.#sampledBytes + Buffer.byteLength(key) <= MAX_SAMPLED_BYTES) {
      copy.sampleDueMs = ageMs + SAMPLE_PAUSE_MS;
      this.#sampledBytes += Buffer.byteLength(key);
      unreported.keys.push(Buffer.from(key));
    }
  }

  /** Returns the hits since the last call. */
  takeHits(): NearHits[] {
    const reports = [];
    for (const [name, group] of this.#groups) {
      if (group.unreported.hits > 0) {
        reports.push(group.unreported);
        group.unreported = { group: name, hits: 0, keys: [] };
      }
    }
    this.#sampledBytes = 0;
    return reports;
  }

  #groupOf(name: string): BorrowedGroup {
    let group = this.#groups.get(name);
    if (group === undefined) {
      group = { tombstones: new Tombstones(), unreported: { group: name, hits: 0, keys: [] } };
      this.#groups.set(name, group);
    }
    return group;
  }
}
