import { type RetentionRule } from "#core/retention/rule.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";
import { loadConfig } from "#runtime/config.ts";

import { openDatabase } from "./postgres/fixture.ts";
import { type Weir } from "./weir.ts";

type Settings = Readonly<Record<string, string>>;

/** A rule that keeps everything forever, except the events of some sources. */
export function shortRule(days: number, ...sources: string[]): RetentionRule {
  return { drop: false, short: { days, sources: sources.toSorted() } };
}

/** Confirms the retention in these settings, as `weir retention confirm --yes` does. */
export async function confirmRetention(databaseUrl: string, env: Settings): Promise<void> {
  await using db = openDatabase(databaseUrl);
  await confirmRule(db, loadConfig(["maintenance"], env).maintenance.retention);
}

/** Confirms the retention in these settings, and starts a worker with them. */
export async function startConfirmedWorker(weir: Weir, env: Settings): ReturnType<Weir["startWorker"]> {
  await confirmRetention(weir.databaseUrl, env);
  return weir.startWorker(env);
}
