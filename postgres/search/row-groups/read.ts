import { timeBounds } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";

import { encodeTimestamptz } from "../../db/binary-format.ts";
import { pendingSegments, pendingRows } from "../../log/segments.ts";
import { compileFilter } from "../../filter/compile.ts";
import { type GroupCache, cacheOf, loadGroups, severityColumn, shareValues, storedIn } from "./cache.ts";
import { createParameters, type Parameters } from "../../db/parameters.ts";
import { allRows, type RowIndexes } from "./row-indexes.ts";
import { type Database } from "../../db/pool.ts";
import { read } from "../../db/read.ts";
import { boundedText, createColumn, TAGS_TEXT } from "./columns.ts";
import { type Column, type ColumnName, type Part, type RowGroup } from "./filter.ts";

/** What groups are asked for. */
export interface GroupQuery {
  /** Filters of one stretch of time, and what is wanted of the events that each matches. */
  readonly sets: readonly { readonly filter: Filter | undefined; readonly fields: readonly ColumnName[] }[];
  /** Whether it is wanted in which second they occurred; default false. */
  readonly isTimed?: boolean;
  readonly now: number;
}

/** Some events that match, with what is wanted of them. */
export interface GroupMatches {
  readonly group: Pick<RowGroup, "day" | "times" | "columns">;
  readonly rows: RowIndexes;
}

/** More offsets without a group than these take longer to look at than the groups spare. */
const MAX_UNGROUPED_OFFSETS = 16_384;
/** Groups, their events, and bytes of what these have, that one question may read; with more PostgreSQL looks at the events itself. */
const MAX_GROUPS = 2_000;
const MAX_GROUPED = 1_200_000;
const MAX_BYTES = 64 * 1024 * 1024;

/**
 * The groups of a stretch of time, and of each set the matching rows that are in none yet: as they were together at one moment. undefined where the
 * groups are far behind, or do not tell of all that is asked for. A group may have events before and after that time.
 *
 * @param matched what it takes to see which events of a group match.
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
 */
export async function readGroups(
  db: Database,
  query: GroupQuery,
  matched: readonly Part[],
  signal?: AbortSignal,
): Promise<{ readonly groups: readonly RowGroup[]; readonly recent: readonly GroupMatches[] } | undefined> {
  const parts = [...new Set([...query.sets.flatMap(({ fields }) => fields), ...matched])];
  const parameters = createParameters();
  const [row] = await read<Row>(db, parameters.statement(compileGroups(query, parts, parameters)), signal);
  if (row === undefined) return undefined;
  const cache = cacheOf(db);
  const recent = query.sets.map(({ fields }, set) => toMatches(row, set, fields, cache));
  if (!recent.every((each) => each !== undefined)) return undefined;
  const groups = await loadGroups(db, cache, { ids: row.ids ?? [], parts }, signal);
  return groups && { groups, recent };
}

/** Of each set, and each of its fields; a list without elements is null. */
interface Row {
  readonly ids: readonly string[] | null;
  readonly [events: `n${number}`]: number;
  readonly [seconds: `t${number}`]: readonly number[] | null | undefined;
  readonly [values: `v${number}_${number}`]: readonly (string | null)[] | null;
}

function toMatches(
  row: Row,
  set: number,
  fields: readonly ColumnName[],
  cache: GroupCache,
): GroupMatches | undefined {
  const columns = new Map<ColumnName, Column>();
  for (const [index, name] of fields.entries()) {
    const values = row[`v${set}_${index}`] ?? [];
    if (name === "severity") {
      columns.set(name, severityColumn(values.map(Number)));
      continue;
    }
    const column = createColumn(values);
    if (column === undefined) return undefined;
    columns.set(name, shareValues(cache, name, column));
  }
  // Whole seconds: as microseconds doubles hold them exactly until long after the year 9999.
  const times = new Float64Array((row[`t${set}`] ?? []).map((second) => second * 1e6));
  return { group: { day: 0n, times, columns }, rows: allRows(row[`n${set}`]!) };
}

/** A query for one {@link Row}, or none. Thousands of rows are in no group under load: a list for each field is read far sooner than a row for each. */
function compileGroups(
  { sets, isTimed = false, now }: GroupQuery,
  parts: readonly Part[],
  parameters: Parameters,
): string {
  const { bind } = parameters;
  const { from, before } = sets[0]?.filter ? timeBounds(sets[0].filter, now) : {};
  const timestamp = (at: bigint | undefined, none: string): string =>
    at === undefined ? `timestamptz '${none}'` : bind(encodeTimestamptz(at), "timestamptz");
  const [first, end] = [timestamp(from, "-infinity"), timestamp(before, "infinity")];
  const matches = sets.map(
    ({ filter }, set) => `${filter ? compileFilter(filter, { parameters, now }) : "true"} as is${set}`,
  );
  const lists = sets.flatMap(({ fields }, set) => {
    const own = `filter (where is${set})`;
    return [
      `(count(*) ${own})::int as n${set}`,
      ...(isTimed ? [`json_agg(${SECOND}) ${own} as t${set}`] : []),
      ...fields.map((name, index) => `json_agg(${textOf(name, parameters)}) ${own} as v${set}_${index}`),
    ];
  });
  const names = parts.filter((part) => typeof part === "string");
  const terms = parts.length - names.length;
  const extensions = names.filter((name) => name.startsWith("ext.")).map((name) => name.slice("ext.".length));
  const isUsable = `extensions @> ${bind(extensions, "text[]")}${terms > 0 ? " and least_events is not null" : ""}`;
  const sizes = new Set(names.map((name) => `coalesce(pg_column_size(${storedIn(name)}), 0)`));
  return `
with ${pendingSegments("grouped_offset")}, about as materialized (
  select exists (select from events.rollup_era) and (select coalesce(sum(bound - from_offset), 0) from era) <= ${MAX_UNGROUPED_OFFSETS}
      and count(*) <= ${MAX_GROUPS} and coalesce(sum(events), 0) <= ${MAX_GROUPED} and coalesce(sum(bytes), 0) <= ${MAX_BYTES}
      and coalesce(bool_and(is_telling), true) as is_known, json_agg(id) as ids
  from (
    select id, events, ${[`${2 * terms} * events`, ...sizes].join(" + ")} as bytes, ${isUsable} as is_telling from events.row_group
    where day > ${first} - interval '24 hours' and day < ${end} and last_time >= ${first} and first_time < ${end}
    limit ${MAX_GROUPS + 1}
  ) as chosen
)
select ids, recent.* from about, (
  select ${lists.join(", ")} from ${pendingRows(`*, ${matches.join(", ")}`, "select era.* from era, about where is_known", { first, end })}
) as recent where is_known`;
}

const SECOND = "date_part('epoch', date_bin('1 second', occurred_at, '2000-01-01Z'))::int8";

function textOf(name: ColumnName, { bind }: Parameters): string {
  if (name === "severity") return "severity::text";
  if (name.startsWith("ext."))
    return boundedText(`extensions ->> ${bind(name.slice("ext.".length), "text")}`);
  return boundedText(name === "tags" ? TAGS_TEXT : name);
}
