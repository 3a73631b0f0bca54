// Gives each warning to the application once.

export type WarningHandler = (message: string) => void;

/** Bounds the memory of an application that makes up names of functions at run time. */
const MAX_WARNINGS = 1000;

export class Warnings {
  readonly #handler: WarningHandler | undefined;
  readonly #seen = new Set<string>();
  readonly #unsent = new Set<string>();

  constructor(handler: WarningHandler | undefined) {
    this.#handler = handler;
  }

  once(id: string, message: string): void {
    if (this.#seen.has(id) || this.#seen.size >= MAX_WARNINGS) {
      return;
    }
    this.#seen.add(id);
    this.#unsent.add(message);
    // An exception of the handler must not interrupt a load that other callers wait for.
    void Promise.resolve().then(() => this.#send(message, this.#handler ?? emitWarning));
  }

  /** For a process that exits, in which neither promises nor `process.emitWarning` have an effect. */
  flush(): void {
    this.#unsent.forEach((message) => this.#send(message, this.#handler ?? printWarning));
  }

  #send(message: string, handler: WarningHandler): void {
    if (this.#unsent.delete(message)) {
      handler(message);
    }
  }
}

function emitWarning(message: string): void {
  process.emitWarning(message, "GroupcacheWarning");
}

function printWarning(message: string): void {
  console.warn(`GroupcacheWarning: ${message}`);
}
