// The options of a client and of its calls, with their defaults.

export interface ClientOptions {
  /** Enables TLS, as an address with `https://` does. */
  tls?: TlsOptions;
  /** The bearer token, or an empty string for none. Default: the environment variable `GROUPCACHE_TOKEN`. */
  token?: string;
  /** A file with the bearer token, which is read again every second. */
  tokenFile?: string;
  /** Whether reads run their function if the cache is unavailable, instead of failing. Default: true. */
  fallback?: boolean;
  /**
   * Called at the start of each read and `set`, in its caller's context. If it returns true, as inside a transaction, a
   * read runs its function without the cache, `set` only removes, and `setIfAbsent` does nothing.
   */
  bypass?: () => boolean;
  /** With `off`, the client sends nothing: reads run their function, and writes do nothing. Default: `on`. */
  mode?: "on" | "off";
  /** The size of the near cache, for all groups with `nearCache: Leased` together. 0 turns it off. Default: 32 MiB. */
  nearCacheBytes?: number;
  /** Whether a removal that has failed is repeated in the background. The call fails either way. Default: true. */
  repeatFailedRemovals?: boolean;
  /** The longest time that a load may take, and that a call waits for that of another. Default: 60,000. */
  loadTimeoutMs?: number;
  /** The longest time that a write may take, with its retries. Default: 10,000. */
  writeTimeoutMs?: number;
  /** A node that answers nothing for this long, not even a probe, is given up. Default: 2,000. */
  nodeTimeoutMs?: number;
  /** Receives each warning once. Default: `process.emitWarning`. */
  onWarning?: (message: string) => void;
}

export interface TlsOptions {
  /** The certificates to trust, in PEM. Default: those of Node.js. */
  ca?: string | Uint8Array;
  /** The name that the certificate must cover. Default: the host of the address. */
  serverName?: string;
}

export interface CallOptions {
  /** Ends the call with the signal's reason. A load that has started continues, and a removal is always sent. */
  signal?: AbortSignal;
}

/** Converts values to bytes and back. A value is cached only if it comes back deeply equal. */
export interface Codec<T> {
  /** A media type without parameters, such as `application/json`. */
  contentType: string;
  encode(value: T): Uint8Array;
  /** Must throw unless the bytes are a valid `T`. */
  decode(bytes: Uint8Array): T;
}

export interface ValueOptions<T> {
  /** Shortens the group's TTL. With 0, nothing is stored. */
  ttlMs?: number | ((value: T) => number);
  /** Tags for `removeTags`. */
  tags?: readonly string[] | ((value: T) => readonly string[]);
  /** Entries of another version are misses, but removals reach all versions. Change it with the value's type. */
  version?: number;
  /** Replaces the default encoding. */
  codec?: Codec<T>;
}

export interface WrapOptions<A extends unknown[], T> extends Omit<ValueOptions<T>, "tags" | "ttlMs"> {
  /** Shortens the group's TTL. With 0, nothing is stored. */
  ttlMs?: number | ((value: T, ...args: A) => number);
  /** Tags for `removeTags`. */
  tags?: readonly string[] | ((value: T, ...args: A) => readonly string[]);
  /** Returns the values that identify a result. Default: all arguments. */
  key?: (...args: A) => readonly unknown[];
}

export type ApiVersion = 6 | 7 | 8;

export interface CacheManagerOptions {
  /** The major version of cache-manager to follow. With 6, a miss is `null`. Default: the one that is installed. */
  apiVersion?: ApiVersion;
  /** The default TTL in milliseconds, or 0 for none. The group's TTL applies too. */
  ttl?: number;
  /** Starts all keys, followed by a colon. Default: `cache`. */
  namespace?: string;
}

/** In milliseconds. What 0, `null` and `undefined` mean depends on the version of cache-manager. */
export type CacheManagerTtl = number | null | undefined;

export interface CacheManagerWrapOptions<T> {
  /** Replaces the default TTL. */
  ttl?: CacheManagerTtl | ((value: T) => CacheManagerTtl);
  /** Returns `{ value, expires }`. */
  raw?: boolean;
}

export interface Timeouts {
  loadTimeoutMs: number;
  writeTimeoutMs: number;
  nodeTimeoutMs: number;
}

/** A day. Timers overflow at 25 days, and then fire at once. */
const MAX_TIMEOUT_MS = 86_400_000;

export function timeoutsOf(options: ClientOptions): Timeouts {
  const timeouts = {
    loadTimeoutMs: options.loadTimeoutMs ?? 60_000,
    writeTimeoutMs: options.writeTimeoutMs ?? 10_000,
    nodeTimeoutMs: options.nodeTimeoutMs ?? 2_000,
  };
  for (const [name, value] of Object.entries(timeouts)) {
    checkInteger(name, value, 1, MAX_TIMEOUT_MS);
  }
  return timeouts;
}

export function nearCacheBytesOf({ nearCacheBytes = 32 << 20 }: ClientOptions): number {
  checkInteger("nearCacheBytes", nearCacheBytes, 0, Number.MAX_SAFE_INTEGER);
  return nearCacheBytes;
}

/** Returns the function that says whether a read or `set` skips the cache. */
export function bypassOf({ bypass = () => false, mode = "on" }: ClientOptions): () => boolean {
  if (typeof bypass !== "function") {
    throw new TypeError("bypass must be a function");
  }
  if (mode !== "on" && mode !== "off") {
    throw new TypeError(`mode must be "on" or "off", but is ${String(mode)}`);
  }
  return mode === "off" ? () => true : () => bypass();
}

/** Returns whole milliseconds, or `undefined` for the group's TTL. */
export function ttlOf(ttlMs: number | undefined): number | undefined {
  const ttl = ttlMs ?? Infinity;
  if (typeof ttl !== "number" || !(ttl >= 0)) {
    throw new TypeError(`ttlMs must be a number from 0 to Infinity, but is ${String(ttl)}`);
  }
  return ttl > Number.MAX_SAFE_INTEGER ? undefined : Math.ceil(ttl);
}

export function checkValueOptions<T>(options: Pick<WrapOptions<never, T>, "ttlMs" | "version" | "codec">): void {
  if (typeof options.ttlMs !== "function") {
    ttlOf(options.ttlMs);
  }
  checkInteger("version", options.version ?? 0, 0, Number.MAX_SAFE_INTEGER);
  if (options.codec !== undefined && !/^[\w.+-]{1,64}\/[\w.+-]{1,64}$/.test(options.codec.contentType)) {
    throw new TypeError("the contentType of a codec must be a media type without parameters, such as text/plain");
  }
}

function checkInteger(name: string, value: number, least: number, most: number): void {
  if (!Number.isInteger(value) || value < least || value > most) {
    throw new TypeError(`${name} must be an integer from ${least} to ${most}, but is ${String(value)}`);
  }
}
