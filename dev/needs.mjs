// Checks for curl, which the tests need besides Node.js. `npm test` runs this first. If it
// is missing, it says so and exits with 1.
import { spawnSync } from "node:child_process";

import { fail } from "./install.mjs";

if (spawnSync("curl", ["--version"]).error !== undefined) fail("The tests need curl.");
