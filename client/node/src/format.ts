// Converts the values of a call to cache entries and back.

import { isDeepStrictEqual } from "node:util";

import { decode, encode, MEDIA_TYPE } from "./encoding.js";
import { messageOf } from "./errors.js";
import { ttlOf, type ValueOptions } from "./options.js";
import { distinctTags } from "./tags.js";

/** The largest value that a node accepts. */
const MAX_VALUE_BYTES = 8 << 20;

export interface Entry {
  contentType: string;
  body: Uint8Array;
}

/** An entry with what the cache needs to store it. */
export interface NewEntry extends Entry {
  tags: readonly string[];
  /** `undefined` leaves the group's TTL. */
  ttlMs: number | undefined;
}

export type Encoded = { outcome: "encoded"; entry: NewEntry } | { outcome: "uncacheable"; reason: string };

export class Format<T> {
  /** Its parameters say which version and which variant of a key's value the entry has. */
  readonly contentType: string;
  readonly #parameters: string;
  readonly #options: ValueOptions<T>;

  constructor(options: ValueOptions<T>, variant?: string) {
    const version = options.version === undefined ? "" : `; version=${options.version}`;
    this.#parameters = variant === undefined ? version : `${version}; variant=${variant}`;
    this.contentType = (options.codec?.contentType ?? MEDIA_TYPE) + this.#parameters;
    this.#options = options;
  }

  /** A value is uncacheable unless the cache can keep it exactly, with all its tags. */
  encode(value: T): Encoded {
    try {
      return { outcome: "encoded", entry: this.#entryOf(value) };
    } catch (error) {
      return { outcome: "uncacheable", reason: messageOf(error) };
    }
  }

  #entryOf(value: T): NewEntry {
    const { tags = [], ttlMs } = this.#options;
    const body = this.#bytesOf(value);
    if (body.length > MAX_VALUE_BYTES) {
      throw new RangeError(`it has ${body.length} bytes, and the limit is ${MAX_VALUE_BYTES}`);
    }
    return {
      contentType: this.contentType,
      body,
      tags: distinctTags(typeof tags === "function" ? tags(value) : tags),
      ttlMs: ttlOf(typeof ttlMs === "function" ? ttlMs(value) : ttlMs),
    };
  }

  /** Returns a new copy of the value. Throws if the entry is not one of this format. */
  decode({ contentType, body }: Entry): T {
    const { codec } = this.#options;
    if (codec === undefined && contentType === this.contentType) {
      return decode(body) as T;
    }
    // Getters in other languages give their values no media type, so the codec has to judge the bytes.
    const parameters = contentType.match(/; (version|variant)=[^;]*/g)?.join("") ?? "";
    if (codec !== undefined && !contentType.startsWith(MEDIA_TYPE) && parameters === this.#parameters) {
      return codec.decode(Buffer.from(body));
    }
    throw new Error(
      `it is of another type or version, or for arguments of another type or order: "${contentType}" ` +
        `instead of "${this.contentType}". If such arguments mean the same, convert them with the option key`,
    );
  }

  canDecode(entry: Entry): boolean {
    try {
      this.decode(entry);
      return true;
    } catch {
      return false;
    }
  }

  #bytesOf(value: T): Uint8Array {
    const { codec } = this.#options;
    if (codec === undefined) {
      return encodeOrAdvise(value);
    }
    // A copy, because the caller may change the value's own bytes while they are sent.
    const bytes = Buffer.from(codec.encode(value));
    if (!isDeepStrictEqual(codec.decode(Buffer.from(bytes)), value)) {
      throw new TypeError("its codec does not restore it exactly");
    }
    return bytes;
  }
}

function encodeOrAdvise(value: unknown): Uint8Array {
  try {
    return encode(value);
  } catch (error) {
    throw new TypeError(`${messageOf(error)}; return plain data, as asJson(result) does, or set the option codec`);
  }
}
