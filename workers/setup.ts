import {
  adoptHostVariables,
  type Config,
  ConfigError,
  ignoredDatabaseOptions,
  loadConfig,
  missingProtections,
} from "#runtime/config.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";
import { createLogger } from "#runtime/log.ts";
import { SETTINGS } from "#runtime/settings.ts";

import { PREPARE_SETTINGS, prepareInstallation } from "./prepare.ts";

/** Prepares the database and the topics. Returns one line per error. */
async function setup(): Promise<readonly string[]> {
  try {
    const groups = ["process", ...PREPARE_SETTINGS] as const;
    const others = (Object.keys(SETTINGS) as (keyof Config)[]).filter(
      (key) => !groups.some((own) => own === key),
    );
    const config = loadConfig(groups, undefined, missingProtections(others));
    const { logLevel: level, logFormat: format } = config.process;
    const log = await createLogger({ name: "setup", level, format });
    for (const warning of ignoredDatabaseOptions()) log.warn(warning);
    return await prepareInstallation(config, log, {
      takeOver: process.argv.includes("--take-over"),
      acceptLoss: process.argv.includes("--accept-loss"),
    });
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return [error.message];
  }
}

// `weir migrate`
adoptLocalWeir();
adoptHostVariables();
const errors = await setup();
for (const error of errors) process.stderr.write(`${error}\n`);
// Exit explicitly, in case a library left a timer or socket open.
process.exit(errors.length === 0 ? 0 : 1);
