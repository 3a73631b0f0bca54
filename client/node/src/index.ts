// The public interface of the package. See docs/node.md.

export { asJson, type Json } from "./as-json.js";
export type { CacheManager } from "./cache-manager.js";
export { Client } from "./client.js";
export { CacheError, type ErrorCode } from "./errors.js";
export type { CachedFunction, Group } from "./group.js";
export type {
  CacheManagerOptions,
  CacheManagerWrapOptions,
  CallOptions,
  ClientOptions,
  Codec,
  TlsOptions,
  ValueOptions,
  WrapOptions,
} from "./options.js";
export type { Stats } from "./report.js";
