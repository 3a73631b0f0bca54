// Tells clients that still have work when the process ends.

export interface EndOfProcess {
  /** The process has nothing else to do. It lives on while this has work. */
  close(): Promise<void>;
  /** The process ends now, so only synchronous code still runs. */
  exit(): void;
}

/** One pair of listeners serves them all: Node.js warns of a leak at eleven. */
const watchers = new Set<EndOfProcess>();

export function watchProcess(watcher: EndOfProcess): void {
  if (watchers.size === 0) {
    process.on("beforeExit", closeAll).on("exit", exitAll);
  }
  watchers.add(watcher);
}

export function unwatchProcess(watcher: EndOfProcess): void {
  watchers.delete(watcher);
  if (watchers.size === 0) {
    process.off("beforeExit", closeAll).off("exit", exitAll);
  }
}

function closeAll(): void {
  watchers.forEach((watcher) => void watcher.close());
}

function exitAll(): void {
  watchers.forEach((watcher) => watcher.exit());
}
