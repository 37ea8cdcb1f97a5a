import { joinFilters } from "#core/filter/conjuncts.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { mayMatchEvents } from "#core/retention/may-match.ts";
import { mayMatchRemoved } from "#core/retention/parts.ts";
import { type RetentionRule, shortAge, shortDaysOf } from "#core/retention/rule.ts";
import { type Age, subtractAge } from "#core/store/age.ts";

import { INFINITE_MICROS } from "../db/encoding/columns.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { readVisibility } from "../event-types/public-types.ts";
import { readRetentionLayout } from "./short-parts.ts";

/** Stands for the types that a filter does not name. No event has an empty type. */
const UNNAMED_TYPE = "";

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
 * The event time, in microseconds since 1970, before which the workers' retention may have removed selected events by the
 * time `atMs`. Without a retention, it is earlier than any event.
 *
 * The short retention chooses events by source, and any source may send any type. Strictly, even `type = "order"` could then
 * match an event with the short retention. That would give nearly every selection the short cutoff. So a filter that names
 * types and no source gets the short cutoff only once the short retention has removed an event of one of those types.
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
  const cutoffOf = (age: Age): bigint => BigInt(subtractAge(new Date(atMs), age).getTime()) * 1_000n;
  const long = rule.age === undefined ? -INFINITE_MICROS : cutoffOf(rule.age);
  if (rule.short === undefined) return long;

  const visible = restrictFilter(filter, await readVisibility(ormRead(db), tenant));
  const listed = parts.filter(({ pattern }) => shortDaysOf(rule, pattern) !== undefined);
  const mayMatchOld = listed.some((part) => mayMatchRemoved(visible, part));
  const types = filter !== undefined && namesSource(filter) ? "any" : [UNNAMED_TYPE];
  const mayMatchNew = rule.short.sources.some((pattern) => mayMatchEvents(filter, { pattern, types }));
  return mayMatchOld || mayMatchNew ? cutoffOf(shortAge(rule.short.days)) : long;
}

function namesSource(filter: Filter): boolean {
  return conditionsOf(filter, { skipNegated: true }).some(
    (each) => "field" in each && each.field.kind === "string" && each.field.name === "source",
  );
}
