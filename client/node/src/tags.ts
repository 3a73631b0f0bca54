// Puts tags into the header Cache-Tag, which cannot carry every string.

import { checkText } from "./keys.js";

const MAX_TAGS = 1024;
const MAX_TAG_BYTES = 255;
/** A node accepts 16 KiB of headers. The rest is for the key and the tokens. */
const MAX_HEADER_BYTES = 12_000;

/** The number of tags that always fit into one header. */
export const TAGS_PER_HEADER = Math.floor(MAX_HEADER_BYTES / (MAX_TAG_BYTES + 1));

export function checkList(what: string, list: readonly string[]): void {
  if (!Array.isArray(list)) {
    throw new TypeError(`${what} must be an array of strings`);
  }
  for (const text of list) {
    checkText(`each of the ${what}`, text);
  }
}

/** The node splits the header at commas, and trims each part. */
export function fitsHeader(tag: string): boolean {
  return Buffer.byteLength(tag) <= MAX_TAG_BYTES && !/[,\p{Control}]|^ | $/u.test(tag);
}

/** Throws a TypeError unless the node would read exactly these tags. */
export function tagHeaders(tags: readonly string[]): Record<string, string> {
  checkList("tags", tags);
  if (!tags.every(fitsHeader)) {
    throw new TypeError(`a tag has over ${MAX_TAG_BYTES} bytes, a comma, a control character or a space at one end`);
  }
  const distinct = [...new Set(tags)];
  // Node.js sends each character of a header as one byte.
  const header = Buffer.from(distinct.join()).toString("latin1");
  if (distinct.length > MAX_TAGS || header.length > MAX_HEADER_BYTES) {
    throw new TypeError(`it has more than ${MAX_TAGS} tags, or more than ${MAX_HEADER_BYTES} bytes of them`);
  }
  return header === "" ? {} : { "cache-tag": header };
}
