// `npm test`, `npm run test:unit` and `npm run test:slow`: installs what is missing, then runs tests on the pinned
// Node.js. Plain `npm test` runs the checks, then the unit and integration tiers. Arguments go to vitest and skip the
// checks, so `npm test -- webhooks` runs the matching files of every tier.
import { join } from "node:path";

import { prepare, root, run } from "./install.mjs";

const node = await prepare();
// Vitest and its workers keep compiled code where the processes that dev/ starts do.
process.env.NODE_COMPILE_CACHE ??= join(root, "node_modules", ".cache", "node");
const args = process.argv.slice(2);
const vitest = (...rest) => run(node, [join(root, "node_modules", "vitest", "vitest.mjs"), "run", ...rest]);

if (args.length > 0) process.exit(await vitest(...args));

const needs = await run(node, [join(root, "dev", "needs.mjs")]);
if (needs !== 0) process.exit(needs);
// The schema check is a test of the integration tier.
const check = await run(node, [join(root, "dev", "check.ts"), "--except=schema"]);
if (check !== 0) {
  process.stdout.write("The checks failed, so no test was run. To run tests alone: npm test -- PATH\n");
  process.stdout.write("0 passed, 1 failed, 0 skipped\n");
  process.exit(check);
}
process.exitCode = await vitest("--project=unit", "--project=integration");
