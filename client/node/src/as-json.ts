// Turns a result into the plain data that its JSON describes.

/** The type of `JSON.parse(JSON.stringify(value))`. It cannot leave out the getters of a class, as JSON does. */
export type Json<T> = unknown extends T ? T : T extends { toJSON(): infer J } ? WithoutToJson<J> : WithoutToJson<T>;

type WithoutToJson<T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends bigint | Omitted
      ? never
      : T extends ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
        ? Record<string, never>
        : T extends readonly (infer Item)[]
          ? JsonItem<Item>[]
          : { [Name in keyof T as JsonName<Name, T[Name]>]: Json<T[Name]> };

type Omitted = symbol | ((...args: never[]) => unknown);
type JsonItem<T> = T extends Omitted | undefined ? null : Json<T>;
type JsonName<Name, Value> = Name extends symbol
  ? never
  : unknown extends Value
    ? Name
    : [Value] extends [Omitted]
      ? never
      : Name;

/**
 * Awaits the value, and returns what `JSON.stringify` and `JSON.parse` make of it. `undefined` stays. With
 * `() => asJson(User.findAll())`, the result can be cached, and is the same on a miss, on a hit and in an outage.
 */
export async function asJson<T>(value: T): Promise<Json<Awaited<T>>> {
  const result = await value;
  if (typeof result === "function") {
    throw new TypeError("asJson takes a value or a promise, as in () => asJson(load())");
  }
  const text = JSON.stringify(result) as string | undefined;
  return (text === undefined ? undefined : JSON.parse(text)) as Json<Awaited<T>>;
}
