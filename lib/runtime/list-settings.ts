import { writeFileSync } from "node:fs";
import { unknownVariables } from "./config.ts";
import { settingsJson, settingsProblems, settingsList, settingsPage } from "./settings-page.ts";
import { telemetryPage } from "./telemetry/telemetry-page.ts";

// `npm run config` lists every setting with its current value, and prints problems to standard error. It exits with 1
// if a process would not start. With --markdown it writes docs/reference/settings.md and docs/reference/telemetry.md instead.

if (process.argv.includes("--markdown")) {
  writeFileSync(new URL("../../docs/reference/settings.md", import.meta.url), settingsPage());
  writeFileSync(new URL("../../docs/reference/telemetry.md", import.meta.url), telemetryPage());
} else {
  const problems = settingsProblems();
  process.stdout.write(process.argv.includes("--json") ? settingsJson() : settingsList());
  process.stderr.write([...problems, ...unknownVariables()].map((line) => `${line}\n`).join(""));
  process.exitCode = problems.length === 0 ? 0 : 1;
}
