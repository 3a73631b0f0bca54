// The default encoding of values: JSON in which each array starts with a type, such as ["Date",0] or ["Array",1,2].

import { kindOf, MAX_DEPTH } from "./plain-data.js";

export const MEDIA_TYPE = "application/vnd.groupcache.js+json";

/** Unlike Buffer's, it rejects bytes that are not UTF-8. */
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** Throws a TypeError unless `decode` would return an exact copy. */
export function encode(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(toJson(value, new Map(), 0)));
}

/** Throws if the bytes are not in this encoding. It constructs only the built-in types that are named below. */
export function decode(bytes: Uint8Array): unknown {
  return fromJson(JSON.parse(UTF8.decode(bytes)), []);
}

/** `seen` numbers the objects, so that one that occurs twice, or in a cycle, is still one object in the copy. */
function toJson(value: unknown, seen: Map<object, number>, depth: number): unknown {
  if (typeof value !== "object" || value === null) {
    return primitiveToJson(value);
  }
  if (seen.has(value)) {
    return ["seen", seen.get(value)];
  }
  if (depth > MAX_DEPTH) {
    throw new TypeError(`it is nested more than ${MAX_DEPTH} levels deep`);
  }
  seen.set(value, seen.size);
  const kind = kindOf(value);
  switch (kind) {
    case "Object":
    case "NullObject": {
      // The spread makes each name an own property, so an assignment to "__proto__" changes no prototype.
      const json: Record<string, unknown> = { ...value };
      for (const name of Object.keys(json)) {
        json[name] = toJson(json[name], seen, depth + 1);
      }
      return kind === "Object" ? json : [kind, json];
    }
    case "Array":
    case "Set":
    case "Map": {
      const json: unknown[] = [kind];
      for (const item of kind === "Map" ? [...(value as Map<unknown, unknown>)].flat() : (value as Iterable<unknown>)) {
        json.push(toJson(item, seen, depth + 1));
      }
      return json;
    }
    case "Date":
      // JSON writes the NaN of an invalid date as null.
      return [kind, (value as Date).getTime()];
    case "Buffer":
    case "Uint8Array":
      return [kind, Buffer.from(value as Uint8Array).toString("base64")];
  }
}

function primitiveToJson(value: unknown): unknown {
  switch (typeof value) {
    case "undefined":
      return ["undefined"];
    case "bigint":
      return ["bigint", String(value)];
    case "number":
      if (Object.is(value, -0)) {
        return ["number", "-0"];
      }
      return Number.isFinite(value) ? value : ["number", String(value)];
    case "function":
    case "symbol":
      throw new TypeError(`a ${typeof value} is not plain data`);
    default:
      return value;
  }
}

function fromJson(json: unknown, seen: object[]): unknown {
  if (typeof json !== "object" || json === null) {
    return json;
  }
  if (!Array.isArray(json)) {
    return restoreProperties(json, seen);
  }
  const type: unknown = json[0];
  const items: unknown[] = json.slice(1);
  if (type === "Array") {
    remember(items, seen);
    for (let index = 0; index < items.length; index++) {
      items[index] = fromJson(items[index], seen);
    }
    return items;
  }
  if (type === "Set") {
    const set = remember(new Set(), seen);
    items.forEach((item) => set.add(fromJson(item, seen)));
    return set;
  }
  if (type === "Map" && items.length % 2 === 0) {
    const map = remember(new Map(), seen);
    for (let index = 0; index < items.length; index += 2) {
      map.set(fromJson(items[index], seen), fromJson(items[index + 1], seen));
    }
    return map;
  }
  if (type === "undefined" && items.length === 0) {
    return undefined;
  }
  if (items.length !== 1) {
    throw malformed();
  }
  return fromTypeAndItem(type, items[0], seen);
}

function fromTypeAndItem(type: unknown, item: unknown, seen: object[]): unknown {
  if (type === "seen" && typeof item === "number" && item in seen) {
    return seen[item];
  }
  if (type === "Date" && (item === null || Number.isInteger(item))) {
    return remember(new Date((item as number | null) ?? NaN), seen);
  }
  if (type === "NullObject" && typeof item === "object" && item !== null && !Array.isArray(item)) {
    return restoreProperties(Object.setPrototypeOf(item, null), seen);
  }
  if (typeof item !== "string") {
    throw malformed();
  }
  if (type === "number" && ["-0", "NaN", "Infinity", "-Infinity"].includes(item)) {
    return Number(item);
  }
  if (type === "bigint" && /^-?\d+$/.test(item)) {
    return BigInt(item);
  }
  if (type === "Buffer" || type === "Uint8Array") {
    const bytes = Buffer.from(item, "base64");
    // Buffer skips invalid characters.
    if (bytes.toString("base64") === item) {
      return remember(type === "Buffer" ? bytes : new Uint8Array(bytes), seen);
    }
  }
  throw malformed();
}

/** JSON.parse has made each name an own property, so an assignment to "__proto__" changes no prototype. */
function restoreProperties(parsed: object, seen: object[]): object {
  const object = remember(parsed as Record<string, unknown>, seen);
  // V8 reads properties fastest in this kind of loop.
  for (const name in object) {
    const item = object[name];
    if (typeof item === "object" && item !== null && Object.hasOwn(object, name)) {
      object[name] = fromJson(item, seen);
    }
  }
  return object;
}

function remember<T extends object>(object: T, seen: object[]): T {
  seen.push(object);
  return object;
}

function malformed(): Error {
  return new Error("it has an array without a valid type");
}
