// Checks keys, and derives them from the arguments of a wrapped function.

import crypto from "node:crypto";

import { LRUCache } from "lru-cache";

import { messageOf } from "./errors.js";
import { kindOf, MAX_DEPTH } from "./plain-data.js";

/** Longer arguments are hashed, which keeps keys below the default limit of 1,024 bytes. */
const MAX_ARGUMENT_BYTES = 512;

/** A hash costs a fifth of a near hit, and the arguments of hits repeat. This keeps about 6,000 of them. */
const recentVariants = new LRUCache<string, string>({
  maxSize: 1 << 20,
  sizeCalculation: (_, exact) => 160 + exact.length,
});

/**
 * Whether 42 and "42", or two orders of properties, mean the same depends on the function. So they share a key, which
 * lets a removal reach both, and differ in their variant, which keeps one from getting the other's result.
 */
export interface FunctionKey {
  key: string;
  /** What `variantOf` takes. */
  exact: string;
}

/** The two descriptions of a value from which those are made. */
interface Forms {
  loose: string;
  exact: string;
}

/** Anything else would be converted silently: objects to "[object Object]", and half a surrogate pair to U+FFFD. */
export function checkText(what: string, text: unknown): void {
  if (typeof text !== "string" || text === "" || /\p{Surrogate}/u.test(text)) {
    throw new TypeError(`${what} must be a well-formed string that is not empty`);
  }
}

/** Keeps the start of a long key, for removals by prefix. The result is longer than any key that stays as it is. */
export function shortKey(key: string): string {
  if (isShort(key)) {
    return key;
  }
  return `${Buffer.from(key).toString("utf8", 0, MAX_ARGUMENT_BYTES)}#${hash(key)}`;
}

export function checkFunctionName(name: string): void {
  if (typeof name !== "string" || !/^[\w.:/-]{1,200}$/.test(name)) {
    throw new TypeError("the name of a cached function must be 1 to 200 letters, digits, or any of _ . : / -");
  }
}

/** A name has no parenthesis, so no function's keys start with the prefix of another. */
export function functionPrefix(name: string): string {
  return `${name}(`;
}

export function functionKey(name: string, args: readonly unknown[]): FunctionKey {
  let all = "";
  /** Without the `undefined` at the end. */
  let loose = "";
  let exact = "";
  for (let index = 0; index < args.length; index++) {
    const forms = formsOfArgument(name, args[index], index);
    const comma = index === 0 ? "" : ",";
    all += comma + forms.loose;
    exact += comma + forms.exact;
    if (args[index] !== undefined) {
      loose = all;
    }
  }
  return { key: `${functionPrefix(name)}${isShort(loose) ? loose : `#${hash(loose)}`})`, exact };
}

export function variantOf(exact: string): string {
  let variant = recentVariants.get(exact);
  if (variant === undefined) {
    variant = hash(exact);
    recentVariants.set(exact, variant);
  }
  return variant;
}

function isShort(text: string): boolean {
  return 3 * text.length <= MAX_ARGUMENT_BYTES || Buffer.byteLength(text) <= MAX_ARGUMENT_BYTES;
}

function formsOfArgument(name: string, argument: unknown, index: number): Forms {
  try {
    return formsOf(argument, 0);
  } catch (error) {
    const advice = "pass plain data, or select it with the option key";
    throw new TypeError(`argument ${index + 1} of ${name} cannot be part of a key: ${messageOf(error)}; ${advice}`);
  }
}

function formsOf(value: unknown, depth: number): Forms {
  if (typeof value !== "object" || value === null) {
    return formsOfPrimitive(value);
  }
  if (depth > MAX_DEPTH) {
    throw new TypeError(`it has a cycle, or is nested more than ${MAX_DEPTH} levels deep`);
  }
  const kind = kindOf(value);
  switch (kind) {
    case "Object":
    case "NullObject":
      return formsOfProperties(kind, value, depth);
    case "Array":
    case "Set":
    case "Map": {
      const items = Array.from(value as Iterable<unknown>, (item) => formsOf(item, depth + 1));
      const loose = items.map((item) => item.loose);
      if (kind !== "Array") {
        loose.sort();
      }
      return { loose: `[${loose.join()}]`, exact: `${kind}[${items.map((item) => item.exact).join()}]` };
    }
    case "Date":
      return { loose: JSON.stringify(value), exact: `Date(${(value as Date).getTime()})` };
    case "Buffer":
    case "Uint8Array": {
      const loose = `0x${Buffer.from(value as Uint8Array).toString("hex")}`;
      return { loose, exact: `${kind}(${loose})` };
    }
  }
}

function formsOfProperties(kind: string, object: object, depth: number): Forms {
  const loose = [];
  const exact = [];
  for (const [name, item] of Object.entries(object)) {
    const forms = formsOf(item, depth + 1);
    exact.push(`${JSON.stringify(name)}:${forms.exact}`);
    if (item !== undefined) {
      loose.push(`${JSON.stringify(name)}:${forms.loose}`);
    }
  }
  return { loose: `{${loose.sort().join()}}`, exact: `${kind}{${exact.join()}}` };
}

function formsOfPrimitive(value: unknown): Forms {
  if (typeof value === "function" || typeof value === "symbol") {
    throw new TypeError(`a ${typeof value} is not plain data`);
  }
  if (typeof value === "string") {
    const exact = JSON.stringify(value);
    return { loose: /^-?\d+(\.\d+)?$/.test(value) ? value : exact, exact };
  }
  return { loose: String(value), exact: Object.is(value, -0) ? "-0" : `${typeof value}(${String(value)})` };
}

/** The first 132 bits of SHA-256. */
function hash(text: string): string {
  // The first is several times as fast, but needs Node.js 20.12.
  const digest =
    crypto.hash?.("sha256", text, "base64url") ?? crypto.createHash("sha256").update(text).digest("base64url");
  return digest.slice(0, 22);
}
