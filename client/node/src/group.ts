// The calls of an application for one group.

import { abortable } from "./abort.js";
import { Format } from "./format.js";
import { FunctionNames } from "./function-names.js";
import { checkText } from "./keys.js";
import { CALL_OPTIONS, checkOptionNames, VALUE_CALL_OPTIONS, WRAP_OPTIONS } from "./option-names.js";
import { type CallOptions, checkValueOptions, type Codec, type ValueOptions, type WrapOptions } from "./options.js";
import type { Hit, Read, Reader } from "./reader.js";
import type { Remover } from "./remover.js";
import type { Report, Stats } from "./report.js";
import { checkList } from "./tags.js";
import { Wrapped } from "./wrapped.js";
import type { Write, Writer } from "./writer.js";

/** A function whose results are cached. */
export interface CachedFunction<A extends unknown[], T> {
  (...args: A): Promise<T>;
  /** Invalidates the result for these arguments. */
  remove(...args: A): Promise<void>;
  /** Invalidates all results of the function. */
  removeAll(): Promise<void>;
  /** The key of the result for these arguments. */
  key(...args: A): string;
  /** The same function, whose calls and removals end when the signal is aborted. */
  withSignal(signal: AbortSignal | undefined): CachedFunction<A, T>;
}

/** A group with `loader: Caller`. */
export class Group {
  readonly #report: Report;
  readonly #reader: Reader;
  readonly #writer: Writer;
  readonly #remover: Remover;
  readonly #bypass: () => boolean;
  readonly #names: FunctionNames | undefined;

  /** @internal */
  constructor(report: Report, reader: Reader, writer: Writer, remover: Remover, bypass: () => boolean, isOff: boolean) {
    this.#report = report;
    this.#reader = reader;
    this.#writer = writer;
    this.#remover = remover;
    this.#bypass = bypass;
    // Without a cache, functions share nothing.
    this.#names = isOff ? undefined : new FunctionNames();
  }

  /** Returns the key's value. On a miss, one caller of all processes runs `load`, which must read the source itself. */
  async getOrLoad<T>(
    key: string,
    load: () => T | PromiseLike<T>,
    options: ValueOptions<T> & CallOptions = {},
  ): Promise<T> {
    checkText("a key", key);
    checkFunction(load);
    checkOptionNames("getOrLoad", options, VALUE_CALL_OPTIONS);
    checkValueOptions(options);
    const { signal } = options;
    const read = { subject: "getOrLoad", key, format: new Format(options), load: () => load(), signal };
    return abortable(signal, () => this.#read(read));
  }

  /** Returns the key's value, or `undefined` on a miss. It neither starts a load nor waits for one. */
  async getIfCached<T = unknown>(
    key: string,
    options: Pick<ValueOptions<T>, "version" | "codec"> & CallOptions = {},
  ): Promise<T | undefined> {
    checkText("a key", key);
    checkOptionNames("getIfCached", options, VALUE_CALL_OPTIONS);
    checkValueOptions(options);
    const hit = await abortable(options.signal, () => this.lookUp(key, new Format(options)));
    return hit?.value;
  }

  /** @internal */
  async lookUp<T>(key: string, format: Format<T>): Promise<Hit<T> | undefined> {
    return this.#bypass() ? undefined : this.#reader.readIfCached(key, format);
  }

  /** Caches the results of `load` by its arguments. `name` starts their keys. Throws if another function has it. */
  wrap<A extends unknown[], T>(
    name: string,
    load: (...args: A) => T | PromiseLike<T>,
    options: NoInfer<WrapOptions<A, T>> & { codec?: Codec<T> } = {},
  ): CachedFunction<A, T> {
    checkFunction(load);
    checkOptionNames(name, options, WRAP_OPTIONS);
    checkValueOptions(options);
    const wrapped = new Wrapped(name, load, options);
    this.#names?.claim(name, load);
    return this.#cachedFunction(wrapped, undefined);
  }

  /** Invalidates the key and caches the value, unless another caller has meanwhile begun to load it from the source. */
  async set<T>(key: string, value: T, options: ValueOptions<T> & CallOptions = {}): Promise<void> {
    await this.#writer.set(this.#write("set", key, value, options));
  }

  /**
   * Caches a value after a miss, unless the key has one by now. Unlike `set`, it invalidates nothing, so in an outage
   * it warns and returns without retries. It is not a lock.
   */
  async setIfAbsent<T>(key: string, value: T, options: ValueOptions<T> & CallOptions = {}): Promise<void> {
    await this.#writer.setIfAbsent(this.#write("setIfAbsent", key, value, options));
  }

  /** Once this has succeeded, no call gets the key's old value. Call it after the source has changed. */
  async remove(key: string, options: CallOptions = {}): Promise<void> {
    checkText("a key", key);
    checkOptionNames("remove", options, CALL_OPTIONS);
    await this.#remover.key(key, options.signal);
  }

  /** Invalidates the values that have any of these tags. */
  async removeTags(tags: readonly string[], options: CallOptions = {}): Promise<void> {
    checkList("tags", tags);
    checkOptionNames("removeTags", options, CALL_OPTIONS);
    await this.#remover.tags([...tags], options.signal);
  }

  /** Invalidates the keys that start with the prefix. */
  async removePrefix(prefix: string, options: CallOptions = {}): Promise<void> {
    checkText("a prefix", prefix);
    checkOptionNames("removePrefix", options, CALL_OPTIONS);
    await this.#remover.prefix(prefix, options.signal);
  }

  stats(): Stats {
    return { ...this.#report.stats };
  }

  #write<T>(subject: string, key: string, value: T, options: ValueOptions<T> & CallOptions): Write<T> {
    checkText("a key", key);
    checkOptionNames(subject, options, VALUE_CALL_OPTIONS);
    checkValueOptions(options);
    return { key, value, format: new Format(options), signal: options.signal };
  }

  #read<T>(read: Read<T>): Promise<T> {
    return this.#bypass() ? this.#loadDirectly(read) : this.#reader.read(read);
  }

  async #loadDirectly<T>(read: Read<T>): Promise<T> {
    this.#report.stats.directLoads++;
    return read.load();
  }

  #cachedFunction<A extends unknown[], T>(
    wrapped: Wrapped<A, T>,
    signal: AbortSignal | undefined,
  ): CachedFunction<A, T> {
    const call = (...args: A) => abortable(signal, () => this.#read(wrapped.read(args, signal)));
    return Object.assign(call, {
      remove: async (...args: A) => this.remove(wrapped.keyOf(args).key, { signal }),
      removeAll: () => this.removePrefix(wrapped.prefix, { signal }),
      key: (...args: A) => wrapped.keyOf(args).key,
      withSignal: (other: AbortSignal | undefined) => this.#cachedFunction(wrapped, other),
    });
  }
}

function checkFunction(load: unknown): void {
  if (typeof load !== "function") {
    throw new TypeError("pass a function that reads the source, not its result or a promise");
  }
}
