// Lets a caller stop waiting for work that continues.

/** One listener per signal serves all its calls: Node.js warns of a leak at eleven. */
const waiting = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

/** Does not start the work if the signal is already aborted. */
export async function abortable<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
  if (signal === undefined) {
    return work();
  }
  signal.throwIfAborted();
  const callers = callersOf(signal);
  return new Promise((resolve, reject) => {
    callers.add(reject);
    void work()
      .then(resolve, reject)
      .finally(() => callers.delete(reject));
  });
}

function callersOf(signal: AbortSignal): Set<(reason: unknown) => void> {
  const known = waiting.get(signal);
  if (known !== undefined) {
    return known;
  }
  const callers = new Set<(reason: unknown) => void>();
  waiting.set(signal, callers);
  signal.addEventListener("abort", () => callers.forEach((reject) => reject(signal.reason)), { once: true });
  return callers;
}
