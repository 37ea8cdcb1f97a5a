// `npm test` and the `test:*` scripts: installs what is missing, then runs vitest. Without arguments it runs the quick
// tier. `npm test -- webhooks` runs the matching files of every tier.
import { join } from "node:path";

import { prepare, root, run } from "./install.mjs";

await prepare();
// Vitest and its workers keep compiled code where the processes that dev/ starts do.
process.env.NODE_COMPILE_CACHE ??= join(root, "node_modules", ".cache", "node");

const args = process.argv.slice(2);
if (args[0] === "--release") {
  const { RELEASE_PROJECTS, runReleaseTier } = await import("./release-tier/run.ts");
  // With further arguments, a file may run only in part, so its result is not recorded.
  if (args.length === 1) process.exit(await runReleaseTier(root, (each) => run(process.execPath, each)));
  args.splice(0, 1, ...RELEASE_PROJECTS.map((project) => `--project=${project}`));
}
if (!args.some((arg) => arg.startsWith("--project"))) {
  const hasFilter = args.some((arg) => !arg.startsWith("-"));
  const tiers = ["quick", ...(hasFilter ? ["slow", "slow-isolated", "release", "release-alone"] : [])];
  args.push(...tiers.map((tier) => `--project=${tier}`));
  if (!hasFilter) args.push("--tagsFilter=!slow");
}
const mode = args.includes("--watch") ? "watch" : "run";
process.exitCode = await run(process.execPath, [
  join(root, "node_modules", "vitest", "vitest.mjs"),
  mode,
  ...args,
]);
