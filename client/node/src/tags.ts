// Checks tags.

import { checkText } from "./keys.js";

export const MAX_TAGS = 1024;
const MAX_TAG_BYTES = 255;
const MAX_TOTAL_BYTES = 12_000;

export function checkList(what: string, list: readonly string[]): void {
  if (!Array.isArray(list)) {
    throw new TypeError(`${what} must be an array of strings`);
  }
  for (const text of list) {
    checkText(`each of the ${what}`, text);
  }
}

export function isTooLong(tag: string): boolean {
  return Buffer.byteLength(tag) > MAX_TAG_BYTES;
}

/** Throws a TypeError unless the header Cache-Tag can carry the tags, so that callers over HTTP can name them too. */
export function distinctTags(tags: readonly string[]): string[] {
  checkList("tags", tags);
  if (tags.length === 0) {
    return [];
  }
  if (tags.some((tag) => isTooLong(tag) || /[,\p{Control}]|^ | $/u.test(tag))) {
    throw new TypeError(`a tag has over ${MAX_TAG_BYTES} bytes, a comma, a control character or a space at one end`);
  }
  const distinct = [...new Set(tags)];
  if (distinct.length > MAX_TAGS || Buffer.byteLength(distinct.join()) > MAX_TOTAL_BYTES) {
    throw new TypeError(`it has more than ${MAX_TAGS} tags, or more than ${MAX_TOTAL_BYTES} bytes of them`);
  }
  return distinct;
}
