// The client's bearer token, from an option, a file that changes, or the environment.

import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";
import process from "node:process";

import type { ClientOptions } from "./options.js";

const RELOAD_MS = 1000;

export class BearerToken {
  readonly #file: string | undefined;
  #header: string | undefined;
  #readAt = performance.now();

  constructor({ token, tokenFile }: ClientOptions) {
    if (token !== undefined && tokenFile !== undefined) {
      throw new TypeError("set either token or tokenFile");
    }
    this.#file = tokenFile;
    if (tokenFile !== undefined) {
      this.#header = readToken(tokenFile);
    } else if (token !== undefined) {
      this.#header = parseToken(token, "the option token");
    } else {
      this.#header = parseToken(process.env.GROUPCACHE_TOKEN ?? "", "the environment variable GROUPCACHE_TOKEN");
    }
  }

  /** The value of the header, if there is a token. */
  authorization(): string | undefined {
    if (this.#file !== undefined && performance.now() - this.#readAt >= RELOAD_MS) {
      this.#readAt = performance.now();
      try {
        this.#header = readToken(this.#file);
      } catch {
        // The file is being replaced. The previous token stays valid during a rotation.
      }
    }
    return this.#header;
  }
}

function readToken(file: string): string {
  const header = parseToken(readFileSync(file, "utf8"), `the token file ${file}`);
  if (header === undefined) {
    throw new TypeError(`the token file ${file} is empty`);
  }
  return header;
}

/** Returns the header. Empty text means no token. The error never shows the text, because it ends up in logs. */
function parseToken(text: string, source: string): string | undefined {
  const token = text.trim();
  if (!/^[ -~]*$/.test(token)) {
    throw new TypeError(`${source} has characters other than printable ASCII; it must contain only the token`);
  }
  return token === "" ? undefined : `Bearer ${token}`;
}
