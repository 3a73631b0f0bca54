// Lets a caller stop waiting for work that continues.

/** One listener per signal serves all its calls: Node.js warns of a leak at eleven. */
const waiting = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

/** Does not start the work if the signal is already aborted. */
export function abortable<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
  // An async function would cost each call three more microtasks.
  try {
    signal?.throwIfAborted();
    return untilAborted(signal, work());
  } catch (error) {
    return Promise.reject(error);
  }
}

/** Waits for work that has started. `onAbort` runs at once if the signal ends the wait. */
export function untilAborted<T>(signal: AbortSignal | undefined, work: Promise<T>, onAbort = () => {}): Promise<T> {
  if (signal === undefined) {
    return work;
  }
  const callers = callersOf(signal);
  return new Promise((resolve, reject) => {
    function leave(reason: unknown): void {
      onAbort();
      reject(reason);
    }
    void work.finally(() => callers.delete(leave)).then(resolve, reject);
    if (signal.aborted) {
      leave(signal.reason);
    } else {
      callers.add(leave);
    }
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
