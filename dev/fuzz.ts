// `npm run fuzz [-- requests|filter|columns]`: runs a fuzz test with a million cases. WEIR_FUZZ_CASES sets the number. Each run
// picks a new seed and prints it, and WEIR_FUZZ_SEED repeats it.
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { fileURLToPath } from "node:url";

const SUITES: Readonly<Record<string, string>> = {
  requests: "test/server/fuzz/requests.release.test.ts",
  filter: "test/core/filter-fuzz.unit.test.ts",
  columns: "test/event-store/postgres/search/columns-fuzz.unit.test.ts",
};

const suite = SUITES[process.argv[2] ?? "requests"];
if (suite === undefined) {
  process.stderr.write(`Unknown suite. Choose one of ${Object.keys(SUITES).join(", ")}.\n`);
  process.exitCode = 2;
} else {
  const root = fileURLToPath(new URL("..", import.meta.url));
  const { status } = spawnSync(process.execPath, ["dev/test.mjs", suite], {
    cwd: root,
    stdio: "inherit",
    env: { WEIR_FUZZ_CASES: "1000000", WEIR_FUZZ_SEED: String(randomInt(2 ** 31)), ...process.env },
  });
  process.exitCode = status ?? 1;
}
