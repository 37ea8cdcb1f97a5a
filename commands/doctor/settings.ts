import { createSecureContext } from "node:tls";

import {
  type Config,
  ConfigError,
  groupsInUse,
  loadConfig,
  loadExportConfig,
  unknownVariables,
} from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { pageOfSetting } from "#runtime/settings-page.ts";
import { SETTINGS } from "#runtime/settings.ts";

import { loadWebhookDefaults } from "../../server/subscriptions/webhook-defaults.ts";

const check = "Settings";

/** Reads the settings of both the server and the workers, with one finding for each invalid or unknown variable. */
export function checkSettings(): Finding[] {
  const remedy = "Correct or remove it.";
  const unknown = unknownVariables().map((message): Finding => ({ check, status: "note", message, remedy }));
  try {
    const config = loadConfig(groupsInUse(Object.keys(SETTINGS) as (keyof Config)[]));
    loadWebhookDefaults(config);
    const ignored = loadExportConfig(config.tracing).warnings.map((message): Finding => ({
      check,
      status: "note",
      message,
      remedy,
    }));
    return [{ check, status: "ok", message: "They are valid." }, ...unknown, ...ignored];
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const invalid = error.problems.map(({ name, problem }): Finding => ({
      check,
      status: "problem",
      message: `${name} ${problem}`,
      remedy: `Set ${name} as ${pageOfSetting(name)} describes. Checks that need it were skipped.`,
    }));
    return [...invalid, ...unknown];
  }
}

/** Checks that the server can use its TLS certificate and key, if it has any. */
export function checkCertificate({ http: { tls } }: Pick<Config, "http">): Finding[] {
  if (tls === undefined) return [];
  const check = "TLS certificate";
  try {
    const { certificate: cert, key } = tls();
    createSecureContext({ cert, key });
    return [{ check, status: "ok", message: "It matches its key." }];
  } catch (error) {
    const remedy = "Provide a certificate chain and its unencrypted private key, both in PEM.";
    return [{ check, status: "problem", message: `It cannot be used: ${(error as Error).message}.`, remedy }];
  }
}
