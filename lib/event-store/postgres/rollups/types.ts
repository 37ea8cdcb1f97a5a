import { type TypeQuery } from "#core/store/search.ts";
import { encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { pendingRows, pendingSegments } from "../log/segments.ts";
import { KINDS, MAX_TAIL, UNTRACKED_TYPE_KIND } from "./counts.ts";

/**
 * Returns the first stored types in byte order, each with its recent count. It reads the daily rollups, and the rows
 * that are not rolled up yet unless there are more than {@link MAX_TAIL}.
 */
export async function listTypes(
  db: Database,
  { after, containing, among, since, limit }: TypeQuery,
  signal?: AbortSignal,
): Promise<ReadonlyMap<string, number>> {
  const parameters = createParameters();
  const conditions = [
    `value > ${parameters.bind(after, "text")}`,
    `strpos(lower(value), lower(${parameters.bind(containing, "text")} collate "C")) > 0`,
    ...(among === undefined ? [] : [`value = any(${parameters.bind(among, "text[]")})`]),
  ].join(" and ");
  const start = parameters.bind(encodeTimestamptz(since), "timestamptz");
  const page = `group by value order by value limit ${parameters.bind(limit, "int4")}`;
  const pageOf = (rows: string): string =>
    `(select value, sum(count) filter (where day >= ${start}) as n from ${rows} and ${conditions} ${page})`;
  const pending = pendingRows(
    "type as value, occurred_at as day, 1 as count",
    `select * from segment where (select sum(bound - from_offset) from segment) <= ${MAX_TAIL}`,
    { first: "'-infinity'::timestamptz", end: "'infinity'::timestamptz" },
  );
  // A type on the page is among the first of every source that has it, so each source needs only one page.
  const text = `with ${pendingSegments("next_offset")}
select value, coalesce(sum(n), 0)::float8 as count from (
  ${pageOf(`events.rollup_day where kind = ${KINDS.type}`)} union all
  ${pageOf(`events.rollup_day where kind = ${UNTRACKED_TYPE_KIND}`)} union all
  ${pageOf(`${pending} where true`)}
) as found ${page}`;
  const rows = await read<{ value: string; count: number }>(db, parameters.statement(text), signal);
  return new Map(rows.map(({ value, count }) => [value, count]));
}
