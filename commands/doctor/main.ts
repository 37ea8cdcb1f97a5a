import { adoptHostVariables, clientToken } from "#runtime/config.ts";
import { weirCommand } from "#runtime/installation.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";

import { diagnose } from "./diagnose.ts";
import { formatJson, formatText, isHealthy } from "./report.ts";

// `weir doctor`

const args = process.argv.slice(2);
if (args.some((argument) => argument !== "--json")) {
  // The argument is not repeated, because it may be a token.
  process.stderr.write(`Usage: ${weirCommand("doctor [--json]")}\nTo check a token, put it in WEIR_TOKEN.\n`);
  process.exit(2);
}

adoptLocalWeir();
adoptHostVariables();
const findings = await diagnose(clientToken());
const report = args.length > 0 ? formatJson(findings) : formatText(findings);
// Exit explicitly, in case a library left a timer or socket open.
process.stdout.write(report, () => process.exit(isHealthy(findings) ? 0 : 1));
