// Tells the reads that cached functions make from the application's own. A node runs a limited number of misses for
// each depth, so that those of a function never queue behind the calls that wait for it.

import { AsyncLocalStorage } from "node:async_hooks";

/**
 * Before Node.js 24, an AsyncLocalStorage slows down all promises of a process once it is used. So this many functions
 * run without it, which is far from filling a node's limit.
 */
const MAX_UNMARKED = 64;

const depths = new AsyncLocalStorage<number>();
let unmarked = 0;

/** The depth of a read that begins now. */
export function currentDepth(): number {
  return depths.getStore() ?? 0;
}

/** Runs the function of a read of that depth. */
export async function runNested<T>(depth: number, load: () => T | PromiseLike<T>): Promise<T> {
  if (depth > 0 || unmarked >= MAX_UNMARKED) {
    return depths.run(depth + 1, load);
  }
  unmarked++;
  try {
    return await load();
  } finally {
    unmarked--;
  }
}
