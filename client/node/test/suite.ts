// Runs all tests in one process. Each file also runs by itself.

import "./values.test.js";
import "./calls.test.js";
import "./sessions.test.js";
import "./near-cache.test.js";
import "./leases.test.js";
import "./previous-release.test.js";
import "./late-results.test.js";
import "./options.test.js";
import "./pages.test.js";
import "./sandbox.test.js";
import "./removals.test.js";
import "./processes.test.js";
import "./cache-manager.test.js";
import "./nestjs.test.js";
import "./security.test.js";
import "./install.test.js";
// The last, because it kills a node.
import "./failover.test.js";
