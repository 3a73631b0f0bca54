// Counts what happens in a group, and warns of each problem once.

/** The counts of one group in this process. */
export interface Stats {
  /** Calls that got a cached value, or the result of another call's load. */
  hits: number;
  /** Runs of a function with a load token. */
  loads: number;
  /** Runs of a function without one, whose results are not cached. */
  directLoads: number;
  /** Values that could not be kept exactly, or whose size or tags the cache does not accept. */
  uncacheable: number;
  /** Entries that were treated as misses. */
  undecodable: number;
  /** Results that did not reach the cache, or came after their token had expired. */
  lostResults: number;
  /** Requests for a key that no node could serve. */
  unavailable: number;
}

type Problem = "uncacheable" | "undecodable" | "lostResults" | "unavailable";

/** Bounds the memory of an application that makes up names of functions at run time. */
const MAX_WARNINGS = 1000;

export class Report {
  readonly stats: Stats = {
    hits: 0,
    loads: 0,
    directLoads: 0,
    uncacheable: 0,
    undecodable: 0,
    lostResults: 0,
    unavailable: 0,
  };
  readonly #group: string;
  readonly #onWarning: (message: string) => void;
  readonly #warned = new Set<string>();

  constructor(group: string, onWarning: (message: string) => void) {
    this.#group = group;
    this.#onWarning = onWarning;
  }

  uncacheable(subject: string, reason: string): void {
    this.#count("uncacheable", subject, `a value is not cached: ${reason}`);
  }

  undecodable(subject: string, reason: string): void {
    this.#count("undecodable", subject, `an entry is treated as a miss: ${reason}`);
  }

  lostResult(subject: string, reason: string): void {
    this.#count("lostResults", subject, `a result may not have been cached: ${reason}`);
  }

  unavailable(reason: string): void {
    this.#count("unavailable", "reads", `the cache is unavailable: ${reason}`);
  }

  /** `subject` is the name of a wrapped function, or of a method of the group. */
  #count(problem: Problem, subject: string, message: string): void {
    this.stats[problem]++;
    const id = `${problem} ${subject}`;
    if (this.#warned.has(id) || this.#warned.size >= MAX_WARNINGS) {
      return;
    }
    this.#warned.add(id);
    const warning = `${subject} in the group ${this.#group}: ${message}. Repeats only count in stats().${problem}`;
    // An exception of the handler must not interrupt a load that other callers wait for.
    queueMicrotask(() => this.#onWarning(warning));
  }
}
