// The client's bearer token, from an option, a file that changes, or the environment.

import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";
import process from "node:process";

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
      this.#token = readToken(tokenFile);
    } else if (token !== undefined) {
      this.#token = parseToken(token, "the option token");
    } else {
      this.#token = parseToken(process.env.GROUPCACHE_TOKEN ?? "", "the environment variable GROUPCACHE_TOKEN");
    }
  }

  headers(): Record<string, string> {
    if (this.#file !== undefined && performance.now() - this.#readAt >= RELOAD_MS) {
      this.#readAt = performance.now();
      try {
        this.#token = readToken(this.#file);
      } catch {
        // The file is being replaced. The previous token stays valid during a rotation.
      }
    }
    return this.#token === undefined ? {} : { authorization: `Bearer ${this.#token}` };
  }
}

function readToken(file: string): string {
  const token = parseToken(readFileSync(file, "utf8"), `the token file ${file}`);
  if (token === undefined) {
    throw new TypeError(`the token file ${file} is empty`);
  }
  return token;
}

/** Empty text means no token. The error never shows the text, because it ends up in logs. */
function parseToken(text: string, source: string): string | undefined {
  const token = text.trim();
  if (!/^[ -~]*$/.test(token)) {
    throw new TypeError(`${source} has characters other than printable ASCII; it must contain only the token`);
  }
  return token === "" ? undefined : token;
}
