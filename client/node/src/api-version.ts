// Finds the major version of cache-manager for which the application is written.

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";

import type { ApiVersion } from "./options.js";

const ADVICE = "set the option apiVersion to the major version of cache-manager that your code is written for";

/** Throws instead of guessing, because the versions give opposite meanings to a TTL of 0. */
export function apiVersionOf(declared: ApiVersion | undefined): ApiVersion {
  const version = declared ?? installedVersion();
  if (version === 6 || version === 7 || version === 8) {
    return version;
  }
  throw new TypeError(
    `cacheManager has the interface of cache-manager 6, 7 or 8, and not that of ${JSON.stringify(version)}; ` +
      `install one of them, or ${ADVICE}`,
  );
}

/** The main script can be a test runner's, and the working directory that of a monorepo, so both count. */
function installedVersion(): number {
  const starts = [process.cwd()];
  // It is absolute, but can lack its extension, as in `node dist/main`.
  const script = process.argv[1];
  if (script !== undefined) {
    starts.push(dirname(existsSync(script) ? realpathSync(script) : script));
  }
  const [version, other] = new Set(starts.map(versionFrom).filter((found) => found !== undefined));
  if (version === undefined) {
    throw new TypeError(`cacheManager cannot find the package cache-manager, as in a bundle; ${ADVICE}`);
  }
  if (other !== undefined) {
    throw new TypeError(`cacheManager has found both cache-manager ${version} and ${other}; ${ADVICE}`);
  }
  return version;
}

/** `require` would not do: the package does not export its manifest, and bundlers rewrite such calls. */
function versionFrom(folder: string): number | undefined {
  const manifest = join(folder, "node_modules/cache-manager/package.json");
  if (existsSync(manifest)) {
    const { version } = JSON.parse(readFileSync(manifest, "utf8")) as { version: string };
    return Number.parseInt(version);
  }
  return dirname(folder) === folder ? undefined : versionFrom(dirname(folder));
}
