// Turns the calls of a wrapped function into reads.

import { decode, encode } from "./encoding.js";
import { Format } from "./format.js";
import { checkFunctionName, type FunctionKey, functionKey, functionPrefix, variantOf } from "./keys.js";
import type { ValueOptions, WrapOptions } from "./options.js";
import type { Read } from "./reader.js";

export class Wrapped<A extends unknown[], T> {
  readonly #name: string;
  readonly #load: (...args: A) => T | PromiseLike<T>;
  readonly #options: WrapOptions<A, T>;

  constructor(name: string, load: (...args: A) => T | PromiseLike<T>, options: WrapOptions<A, T>) {
    checkFunctionName(name);
    this.#name = name;
    this.#load = load;
    this.#options = options;
  }

  get prefix(): string {
    return functionPrefix(this.#name);
  }

  keyOf(args: A): FunctionKey {
    if (this.#options.key !== undefined) {
      const parts = this.#options.key(...args);
      if (!Array.isArray(parts)) {
        throw new TypeError(`the option key of ${this.#name} must return an array`);
      }
      return functionKey(this.#name, parts);
    }
    // One result would have a key for each list, and `remove` would miss them all.
    if (this.#load.length < 3 && isFromMap(args)) {
      throw new TypeError(
        `${this.#name} got a value, its index and their array, as from ids.map(cached); ` +
          "use ids.map((id) => cached(id)), or say with the option key which values identify a result",
      );
    }
    return functionKey(this.#name, args);
  }

  read(given: A, signal: AbortSignal | undefined): Read<T> {
    const { key, exact } = this.keyOf(given);
    // The function runs later than its call, when the caller may have changed an argument.
    const needsCopy = this.#options.key === undefined && given.some((argument) => typeof argument === "object");
    const args = needsCopy ? (decode(encode(given)) as A) : given;
    const { ttlMs, version, codec } = this.#options;
    const options: ValueOptions<T> = {
      ttlMs: typeof ttlMs === "function" ? (value) => ttlMs(value, ...args) : ttlMs,
      tags: (value) => this.#tagsOf(value, args, exact),
      version,
      codec,
    };
    const format = new Format(options, variantOf(exact));
    return { subject: this.#name, key, format, load: () => this.#load.apply(undefined, args), signal };
  }

  /** Throws if the result must not be cached. */
  #tagsOf(value: T, args: A, exact: string): readonly string[] {
    // Such arguments cannot be copied, because they need not be plain data.
    if (this.#options.key !== undefined && this.keyOf(args).exact !== exact) {
      throw new TypeError("an argument was changed during the call");
    }
    const { tags = [] } = this.#options;
    return typeof tags === "function" ? tags(value, ...args) : tags;
  }
}

function isFromMap(args: unknown[]): boolean {
  const [value, index, array] = args;
  const hasIndex = args.length === 3 && typeof index === "number" && Array.isArray(array) && index in array;
  return hasIndex && Object.is(array[index], value);
}
