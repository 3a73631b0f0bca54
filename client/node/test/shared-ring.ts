// The three nodes that all tests of a process share, because new nodes cache nothing for one staleness bound.

import { after, before } from "node:test";

import { Ring } from "./ring.js";

export const ring = new Ring();
before(() => ring.waitUntilCaching());
after(() => ring.stop());
