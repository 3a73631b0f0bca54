// Decides which objects consist only of data that can be copied. Keys and values share these rules.

import { isDeepStrictEqual, types } from "node:util";

export type Kind = "Object" | "NullObject" | "Array" | "Date" | "Map" | "Set" | "Buffer" | "Uint8Array";

const KINDS = new Map<unknown, Kind>([
  [Object.prototype, "Object"],
  [null, "NullObject"],
  [Array.prototype, "Array"],
  [Date.prototype, "Date"],
  [Map.prototype, "Map"],
  [Set.prototype, "Set"],
  [Buffer.prototype, "Buffer"],
  [Uint8Array.prototype, "Uint8Array"],
]);

/** Test runners have their own copies of these types. No other function can have the source text of a native one. */
const NATIVE_KINDS = new Map(
  (["Object", "Array", "Date", "Map", "Set", "Uint8Array"] as const).map((kind) => [
    `function ${kind}() { [native code] }`,
    kind,
  ]),
);

/** Far below the depth at which the stack overflows. */
export const MAX_DEPTH = 200;

/** Throws a TypeError if a copy of the object's data would lack something. */
export function kindOf(object: object): Kind {
  if (types.isProxy(object)) {
    throw new TypeError("a Proxy is not plain data");
  }
  const prototype = Object.getPrototypeOf(object) as { constructor?: { name?: string } } | null;
  const kind = KINDS.get(prototype) ?? kindInTestRunner(prototype as object);
  if (kind === undefined) {
    throw new TypeError(`an instance of ${prototype?.constructor?.name || "a class"} is not plain data`);
  }
  if (kind === "Object" || kind === "NullObject") {
    checkProperties(object, Reflect.ownKeys(object));
  } else if (kind === "Array") {
    checkArray(object as unknown[]);
  } else if (hasAddedProperties(object, kind)) {
    throw new TypeError(`a ${kind} with added properties is not plain data`);
  }
  return kind;
}

function kindInTestRunner(prototype: object): Kind | undefined {
  // Fake timers replace the global Date with a subclass.
  if (prototype === Date.prototype) {
    return "Date";
  }
  const type: unknown = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  if (typeof type !== "function" || type.prototype !== prototype) {
    return undefined;
  }
  return NATIVE_KINDS.get(Function.prototype.toString.call(type));
}

function checkProperties(object: object, names: (string | symbol)[]): void {
  for (const name of names) {
    const property = Object.getOwnPropertyDescriptor(object, name);
    if (typeof name === "symbol" || !property?.enumerable || !("value" in property)) {
      throw new TypeError(`the property ${String(name)} is a symbol, an accessor or not enumerable`);
    }
  }
}

function checkArray(array: unknown[]): void {
  // Own keys are ordered: the indexes, "length", and then any others.
  const names = Reflect.ownKeys(array);
  if (names.pop() !== "length" || names.length !== array.length) {
    throw new TypeError("an array with holes or added properties is not plain data");
  }
  checkProperties(array, names);
}

function hasAddedProperties(object: object, kind: Kind): boolean {
  if (kind !== "Buffer" && kind !== "Uint8Array") {
    // Fake timers hide their subclass behind a property of each Date.
    const isHidden = kind === "Date" && Object.getOwnPropertyDescriptor(object, "constructor")?.enumerable === false;
    return Reflect.ownKeys(object).length > (isHidden ? 1 : 0);
  }
  // Listing the keys would create a string for each byte. The comparison with a bare view skips the indexes.
  const { buffer, byteOffset, length } = object as Uint8Array;
  const view: unknown = Object.setPrototypeOf(
    new Uint8Array(buffer, byteOffset, length),
    Object.getPrototypeOf(object),
  );
  return !isDeepStrictEqual(object, view);
}
