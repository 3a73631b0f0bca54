// A map for entries that come and go with each call.
//
// V8 links each outgrown table of a Map to the next. Once one is in the old generation, the chain keeps all later calls
// and their values alive until a full collection. Replacing the Map now and then cuts the chain.

const MIN_DELETIONS = 64;

export class InFlight<K, V> {
  #map = new Map<K, V>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  set(key: K, value: V): void {
    this.#map.set(key, value);
  }

  delete(key: K): boolean {
    const wasPresent = this.#map.delete(key);
    if (++this.#deletions >= MIN_DELETIONS + 8 * this.#map.size) {
      this.#deletions = 0;
      this.#map = new Map(this.#map);
    }
    return wasPresent;
  }

  /** A snapshot. */
  entries(): [K, V][] {
    return [...this.#map];
  }
}
