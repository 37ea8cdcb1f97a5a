import { listShortenings, type RetentionSettings } from "#core/retention/consent.ts";
import { formatPeriods, hasShorterPeriod } from "#core/retention/delivery-periods.ts";
import { formatSettings } from "#core/retention/wording.ts";
import { shellQuote } from "#core/shell.ts";
import { type Fault, listFaults } from "#postgres/consumers/worker-faults.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readConfirmedPeriods } from "#postgres/retention/confirmed-periods.ts";
import { readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { isNamed, type Only } from "./only.ts";

/** A running worker's report that its rule, or its periods for deliveries, wait for consent. */
export type Waiting = Pick<Fault, "message" | "settings">;

/** Reads the confirmed settings. A kind is missing until a worker has saved it. */
export async function readConfirmed(db: Database): Promise<RetentionSettings> {
  return { rule: (await readConfirmedRule(db))?.rule, periods: (await readConfirmedPeriods(db))?.periods };
}

/** The part of some settings that needs consent. Undefined if none does. */
export function partNeedingConsent(
  { rule, periods }: RetentionSettings,
  confirmed: RetentionSettings,
): RetentionSettings | undefined {
  const isRuleShorter =
    rule && confirmed.rule && listShortenings(confirmed.rule, rule, new Date()).length > 0;
  const isPeriodShorter = periods && confirmed.periods && hasShorterPeriod(periods, confirmed.periods);
  if (!isRuleShorter && !isPeriodShorter) return undefined;
  return { rule: isRuleShorter ? rule : undefined, periods: isPeriodShorter ? periods : undefined };
}

/** Lists what running workers wait for, each once. */
export async function listWaiting(db: Database, confirmed: RetentionSettings): Promise<Waiting[]> {
  const reports = (await listFaults(db)).filter(({ code }) => code === "RETENTION_UNCONFIRMED");
  // A worker goes on reporting for a moment after its settings have been confirmed.
  const open = reports.filter(({ settings }) => !settings || partNeedingConsent(settings, confirmed));
  const keyOf = ({ settings, message }: Waiting): string => (settings ? formatAll(settings) : message);
  return [...new Map(open.map((each) => [keyOf(each), each])).values()];
}

/**
 * Chooses the rule and the periods to confirm among those that wait.
 *
 * @throws OperatorError if there are none to choose, or several of a kind.
 */
export function chooseWaiting(waiting: readonly Waiting[], only: Only | undefined): RetentionSettings {
  const reported = waiting.flatMap(({ settings }) => settings ?? []);
  const chosen = reported.filter((settings) => only === undefined || isNamed(settings, only));
  const rules = chosen.flatMap(({ rule }) => rule ?? []);
  const periods = chosen.flatMap((each) => each.periods ?? []);
  if (chosen.length > 0 && rules.length <= 1 && periods.length <= 1)
    return { rule: rules[0], periods: periods[0] };
  const advice =
    reported.length === 0
      ? "If the settings are right, run this command with that worker's settings."
      : `Correct the settings that are wrong, and confirm those that are right:\n${listCommands(reported)}`;
  throw new OperatorError(
    ["Nothing was confirmed.", ...waiting.map(({ message }) => message), advice].join("\n"),
  );
}

/** One line for each of the settings, with the command that confirms them. */
export function listCommands(all: readonly RetentionSettings[]): string {
  return all.map((settings) => `  ${weirCommand(`retention confirm ${onlyOption(settings)}`)}`).join("\n");
}

/** The option that names these settings, for a shell. */
export function onlyOption(settings: RetentionSettings): string {
  return `--only ${shellQuote(formatAll(settings))}`;
}

function formatAll({ rule, periods }: RetentionSettings): string {
  return [rule && formatSettings(rule), periods && formatPeriods(periods)].filter(Boolean).join(" ");
}
