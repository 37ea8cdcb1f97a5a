import { allowedByBoth } from "#core/retention/consent.ts";
import { KEEP_FOREVER, type RetentionRule } from "#core/retention/rule.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

/** Notified when the confirmed rule changes. */
export const RETENTION_CHANNEL = "weir_retention";

/** The rule that an operator has confirmed, or that needed no consent. */
export interface ConfirmedRule {
  readonly rule: RetentionRule;
  /** How long ago it was saved, by the database's clock. */
  readonly ageMs: number;
}

/** Reads the confirmed rule. There is none until a worker with the maintain role has run. */
export async function readConfirmedRule(db: Database): Promise<ConfirmedRule | undefined> {
  const text = `select rule, 1000 * extract(epoch from now() - confirmed_at)::float8 as "ageMs" from admin.confirmed_retention`;
  const [row] = await read<ConfirmedRule>(db, { text });
  return row;
}

/**
 * Reads the rule that users must expect, which is the confirmed one. It is the same for every process, whereas the rule in force
 * differs between workers with different settings. No worker removes more, and within a day some worker removes as much.
 */
export async function readExpectedRule(db: Database): Promise<RetentionRule> {
  return (await readConfirmedRule(db))?.rule ?? KEEP_FOREVER;
}

/** Reads the rule in force for a process with the settings `own`. The first settings of an installation need no consent. */
export async function readRuleInForce(db: Database, own: RetentionRule): Promise<RetentionRule> {
  const confirmed = await readConfirmedRule(db);
  return allowedByBoth(confirmed?.rule ?? own, own, new Date());
}

const SAVE = `
with saved as (
  insert into admin.confirmed_retention as known (rule) values ($1)
  on conflict (only_row) do update set rule = $1, confirmed_at = now() where $2 or known.rule = $3
  returning true)
select pg_notify('${RETENTION_CHANNEL}', '') from saved`;

/** Saves a rule in place of the confirmed rule, if that is the one in `replaces` or there is none, and tells the workers. */
async function saveRule(
  db: Database,
  rule: RetentionRule,
  replaces: RetentionRule | "any" | undefined,
): Promise<void> {
  const replacesAny = replaces === "any";
  await db.pool.query({ text: SAVE, values: [rule, replacesAny, replacesAny ? null : replaces] });
}

/** Saves the rule that an operator has confirmed, and tells the workers. */
export async function confirmRule(db: Database, rule: RetentionRule): Promise<void> {
  await saveRule(db, rule, "any");
}

/** Saves a rule that needs no consent, and tells the workers. Does nothing if the confirmed rule is no longer `previous`. */
export async function adoptRule(
  db: Database,
  rule: RetentionRule,
  previous: RetentionRule | undefined,
): Promise<void> {
  await saveRule(db, rule, previous);
}
