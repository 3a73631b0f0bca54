// The client's bearer token, which may come from a file that changes.

import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";

import type { ClientOptions } from "./options.js";

const RELOAD_MS = 1000;

export class BearerToken {
  readonly #file: string | undefined;
  #token: string | undefined;
  #readAt = performance.now();

  constructor({ token, tokenFile }: ClientOptions) {
    if (token !== undefined && tokenFile !== undefined) {
      throw new TypeError("set either token or tokenFile");
    }
    this.#file = tokenFile;
    if (tokenFile !== undefined) {
      this.#token = checked(readFileSync(tokenFile, "utf8"));
    } else if (token !== undefined) {
      this.#token = checked(token);
    }
  }

  headers(): Record<string, string> {
    if (this.#file !== undefined && performance.now() - this.#readAt >= RELOAD_MS) {
      this.#readAt = performance.now();
      try {
        this.#token = checked(readFileSync(this.#file, "utf8"));
      } catch {
        // The file is being replaced. The previous token stays valid during a rotation.
      }
    }
    return this.#token === undefined ? {} : { authorization: `Bearer ${this.#token}` };
  }
}

function checked(text: string): string {
  const token = text.trim();
  if (!/^[ -~]+$/.test(token)) {
    throw new TypeError("the token is empty, or has characters other than printable ASCII");
  }
  return token;
}
