import { joinFilters } from "#core/filter/conjuncts.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type Filter } from "#core/filter/tree.ts";
import { shortestAgeOf } from "#core/retention/expiry.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { subtractAge } from "#core/store/age.ts";

import { INFINITE_MICROS } from "../db/encoding/columns.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { readRetentionLayout } from "./short-parts.ts";

/** The events that a subscription or a command is about. */
export interface Selection {
  readonly filter: Filter | undefined;
  /** The subscription's owner, who must learn nothing about types that are not public. */
  readonly tenant: string | undefined;
}

/** Selects the events that match all of some stored filters. A filter that cannot be read matches every event. */
export function selectionOf(tenant: string | undefined, ...filters: readonly string[]): Selection {
  const trees = filters.map(parseStoredFilter).flatMap((parsed) => (parsed.ok ? (parsed.value ?? []) : []));
  return { filter: joinFilters("and", trees), tenant };
}

/**
 * The event time, in microseconds since 1970, before which retention may have removed selected events by the
 * time `atMs`. Without a retention, it is earlier than any event.
 *
 * @param proposed a rule to ask about in place of the confirmed one.
 */
export async function readRetentionCutoff(
  db: Database,
  atMs: number,
  { filter, tenant }: Selection,
  proposed?: RetentionRule,
): Promise<bigint> {
  const { rule: confirmed, parts } = await readRetentionLayout(db);
  const rule = proposed ?? confirmed;
  // Only the short retention depends on what a tenant may see.
  const visible = rule.short && restrictFilter(filter, await readVisibility(ormRead(db), tenant));
  const age = shortestAgeOf({ rule, parts }, filter, visible);
  return age === undefined ? -INFINITE_MICROS : BigInt(subtractAge(new Date(atMs), age).getTime()) * 1_000n;
}
