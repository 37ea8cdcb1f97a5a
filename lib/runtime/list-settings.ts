import { writeFileSync } from "node:fs";
import { unknownVariables } from "./config.ts";
import { settingsJson, settingsProblems, settingsList, settingsPages } from "./settings-page.ts";
import { telemetryPage } from "./telemetry/telemetry-page.ts";

// `npm run config` lists every setting with its current value, and prints problems to standard error. It exits with 1
// if a process would not start. With --markdown it writes the manual's pages of settings and telemetry instead.

if (process.argv.includes("--markdown")) {
  for (const [path, page] of settingsPages()) writeFileSync(new URL(`../../${path}`, import.meta.url), page);
  writeFileSync(new URL("../../docs/reference/telemetry.md", import.meta.url), telemetryPage());
} else {
  const problems = settingsProblems();
  process.stdout.write(process.argv.includes("--json") ? settingsJson() : settingsList());
  process.stderr.write([...problems, ...unknownVariables()].map((line) => `${line}\n`).join(""));
  process.exitCode = problems.length === 0 ? 0 : 1;
}
