// Waits for conditions, and lets a test decide when a function returns.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

/** Generous, because only a failing test waits this long. It is below the groups' load timeout. */
export const TIMEOUT_MS = 45_000;

export async function waitUntil(
  condition: () => unknown,
  { intervalMs = 5, timeoutMs = TIMEOUT_MS } = {},
): Promise<void> {
  // Tests move the clock of `performance`.
  const deadline = Date.now() + timeoutMs;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out waiting for ${condition}`);
    await sleep(intervalMs);
  }
}

/** A load that runs until the test ends it. */
export class HeldLoad<T> {
  runs = 0;
  finish: (value: T) => void = () => {};
  fail: (error: unknown) => void = () => {};
  readonly #result = new Promise<T>((resolve, reject) => {
    this.finish = resolve;
    this.fail = reject;
  });

  readonly load = (): Promise<T> => {
    this.runs++;
    return this.#result;
  };

  started(): Promise<void> {
    return waitUntil(() => this.runs > 0);
  }
}

export function mustNotRun(): never {
  assert.fail("the value was loaded again");
}

export function times<T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => call(index)));
}
