// Finds the node that owns a key, by rendezvous hashing. See "Placement" in docs/writing-a-client.md.

import xxhash from "xxhash-wasm";

type Hash = (text: string) => bigint;

let loading: Promise<Hash> | undefined;

export class Placement {
  #hash: Hash | undefined;
  #owners: { name: string; hash: bigint }[] = [];

  /** Nodes report each change, so the last list is soon the newest. An outdated one only costs a hop. */
  async setOwners(names: readonly string[]): Promise<void> {
    try {
      loading ??= xxhash().then(({ h64 }) => h64);
      const hash = await loading;
      this.#hash = hash;
      this.#owners = names.map((name) => ({ name, hash: hash(name) }));
    } catch {
      // Without WebAssembly, calls go to any node.
    }
  }

  ownerOf(key: string): string | undefined {
    const keyHash = this.#hash?.(key) ?? 0n;
    let owner;
    let highest = -1n;
    for (const { name, hash } of this.#owners) {
      const score = avalanche(keyHash ^ hash);
      if (score > highest) {
        owner = name;
        highest = score;
      }
    }
    return owner;
  }
}

function avalanche(hash: bigint): bigint {
  hash = BigInt.asUintN(64, (hash ^ (hash >> 33n)) * 0xc2b2ae3d27d4eb4fn);
  hash = BigInt.asUintN(64, (hash ^ (hash >> 29n)) * 0x165667b19e3779f9n);
  return hash ^ (hash >> 32n);
}
