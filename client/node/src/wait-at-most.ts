// Limits a wait without ending the work.

import { clearTimeout, setTimeout } from "node:timers";

export function waitAtMost(ms: number, work: Promise<unknown>): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms);
    void work.finally(() => clearTimeout(timer)).then(() => resolve(), reject);
  });
}
