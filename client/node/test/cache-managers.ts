// The real cache-manager in each supported major version, with a store that serializes, as that for Redis does.

import { type Cache, createCache } from "cache-manager";
import { createCache as createCache6 } from "cache-manager-6";
import { createCache as createCache8 } from "cache-manager-8";
import { Keyv } from "keyv";
import { Keyv as Keyv6 } from "keyv-6";

export const API_VERSIONS = [6, 7, 8] as const;

/** The tests use the types of version 7 for all. */
export function realCacheManager(version: (typeof API_VERSIONS)[number], ttl: number): Cache {
  switch (version) {
    case 6:
      // Its mset has no default TTL but that of the store, which NestJS sets too.
      return createCache6({ stores: [new Keyv({ ttl }) as never], ttl }) as Cache;
    case 7:
      return createCache({ stores: [new Keyv()], ttl });
    case 8:
      return createCache8({ stores: [new Keyv6() as never], ttl }) as unknown as Cache;
  }
}
