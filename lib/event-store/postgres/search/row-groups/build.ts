import type pg from "pg";

import { floorMicros } from "#core/encoding/timestamp.ts";
import { encodeArray, encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import {
  countPendingOffsets,
  ROWS_OF_RANGE,
  RANGES,
  lockPendingRanges,
  rangeValues,
} from "../../log/segments.ts";
import { boundedText, bytesOf, createColumn, encodeColumn, MAX_EVENTS, TAGS_TEXT } from "./columns.ts";
import { collectTerms, type Terms, TERMS_TEXT } from "./terms.ts";

/** The result of one step. */
export interface GroupRowsResult {
  /** The number of rows grouped. */
  readonly rows: number;
  /** The number of offsets left for the next step. */
  readonly lag: number;
}

/** The options of {@link groupRows}. */
export interface GroupRowsOptions {
  /** The extension attributes that get columns. */
  readonly extensions: readonly string[];
  /**
   * Does nothing while fewer offsets are pending. Default: 2,048. Searches read ungrouped rows directly, at 3 µs each.
   */
  readonly minOffsets?: number;
}

const DEFAULT_MIN_OFFSETS = 2_048;
const MICROS_PER_DAY = 86_400_000_000n;

/** The columns of a row, in PostgreSQL's text format. The extension attributes come last. */
const [TIME, SEVERITY, TYPE, SOURCE, SUBJECT, TAGS, TERMS, EXTENSIONS] = [0, 1, 2, 3, 4, 5, 6, 7] as const;

type Row = readonly (string | null)[];

const COLUMNS = `(extract(epoch from occurred_at) * 1000000)::numeric(24, 0), severity,
  ${["type", "source", "subject", TAGS_TEXT].map(boundedText).join(", ")}, ${TERMS_TEXT}`;

// `offset 0` makes PostgreSQL look up each range's rows instead of joining against all events.
const PENDING_ROWS = `from (
  with ${RANGES} select stored.* from offset_range cross join lateral (select * ${ROWS_OF_RANGE} offset 0) as stored
) as event`;

/**
 * Groups the next batch of stored rows and advances the positions past them in one transaction, so no row is ever
 * grouped twice or skipped. Returns undefined if another process holds the lock.
 */
export async function groupRows(
  db: Database,
  options: GroupRowsOptions,
): Promise<GroupRowsResult | undefined> {
  const { extensions, minOffsets = DEFAULT_MIN_OFFSETS } = options;
  if ((await countPendingOffsets(db, "grouped_offset")) < Math.max(minOffsets, 1)) return { rows: 0, lag: 0 };
  return transaction(db, async (tx) => {
    const lock = await tx.query<{ locked: boolean }>({
      text: "select pg_try_advisory_xact_lock(hashtext('weir.row-groups')) as locked",
    });
    if (!lock.rows[0]!.locked) return undefined;
    const ranges = await lockPendingRanges(tx, "grouped_offset", MAX_EVENTS);
    const rows = await groupQuery(tx, { from: PENDING_ROWS, values: rangeValues(ranges), extensions });
    const reached = await tx.query<{ lag: string }>({
      name: "row-groups.reached",
      // Skip to the next stored row: the offsets may have long gaps, for example after retention.
      text: `update events.rollup_era as existing set grouped_offset = least(bound, coalesce((
          select "offset" from events.event where event.partition = existing.partition and "offset" >= to_offset order by "offset" limit 1
        ), bound))
        from unnest($1::int8[], $2::int8[], $3::int8[]) as reached (era, to_offset, bound) where existing.era = reached.era
        returning bound - grouped_offset as lag`,
      values: [
        ranges.map(({ segment }) => segment),
        ranges.map(({ to }) => to),
        ranges.map(({ end }) => end),
      ],
    });
    const lag = reached.rows.reduce((sum, each) => sum + Number(each.lag), 0);
    return { rows, lag: lag < minOffsets ? 0 : lag };
  });
}

/** Inserts a group for each day among at most {@link MAX_EVENTS} rows of events, and returns the number of rows. */
export async function groupQuery(
  tx: Tx,
  {
    from,
    values,
    extensions,
  }: { readonly from: string; readonly values: unknown[] } & Pick<GroupRowsOptions, "extensions">,
): Promise<number> {
  const extensionColumns = extensions.map((_, index) =>
    boundedText(`extensions ->> $${values.length + 1 + index}`),
  );
  const statement: pg.QueryArrayConfig = {
    text: `select ${[COLUMNS, ...extensionColumns].join(", ")} ${from}`,
    values: [...values, ...extensions],
    rowMode: "array",
    types: { getTypeParser: () => String },
  };
  const { rows: all } = await tx.query<Row & Record<string, never>>(statement);
  for (const [day, rows] of Map.groupBy(all, (row: Row) => dayOf(BigInt(row[TIME]!)))) {
    const column = (at: number): Values => rows.map((row) => row[at]!);
    await insertGroup(tx, {
      day,
      times: Float64Array.from(rows, (row) => Number(BigInt(row[TIME]!) - day)),
      severities: Uint8Array.from(rows, (row) => Number(row[SEVERITY] ?? 0)),
      attributes: [TYPE, SOURCE, SUBJECT, TAGS].map(column),
      extensions: new Map(extensions.map((name, index) => [name, column(EXTENSIONS + index)])),
      terms: await collectTerms(column(TERMS)),
    });
  }
  return all.length;
}

/** The start of a time's UTC day. Both are in microseconds since 1970. */
export function dayOf(time: bigint): bigint {
  return floorMicros(time, MICROS_PER_DAY);
}

/** One attribute of each event in a group. */
type Values = readonly (string | null)[];

/** A group to insert. An attribute that is undefined gets no column. */
export interface NewGroup {
  readonly day: bigint;
  /** Microseconds since the start of the day, which a double holds exactly. */
  readonly times: Float64Array;
  readonly severities: Uint8Array;
  /** The types, sources, subjects and tags. */
  readonly attributes: readonly (Values | undefined)[];
  readonly extensions: ReadonlyMap<string, Values | undefined>;
  readonly terms: Terms | undefined;
}

const INSERT = `
insert into events.row_group (day, first_time, last_time, events, times, severities, types, sources, subjects, tags, extensions, extension_values,
  least_events, terms, term_ends, term_events)
values ($1::timestamptz, $2::timestamptz, $3::timestamptz, $4, $5, $6, $7, $8, $9, $10, $11, $12::bytea[], $13, $14::int4[], $15::int4[], $16)`;

/** Inserts a group, with a new id. */
export async function insertGroup(tx: Tx, group: NewGroup): Promise<void> {
  const { day, times, extensions, terms } = group;
  const bound = (of: (a: number, b: number) => number): Buffer =>
    encodeTimestamptz(day + BigInt(times.reduce((a, b) => of(a, b))));
  const encode = (values: Values | undefined): Buffer | undefined => {
    const created = values && createColumn(values);
    return created && encodeColumn(created);
  };
  await tx.query({
    name: "row-groups.insert",
    text: INSERT,
    values: [
      encodeTimestamptz(day),
      bound(Math.min),
      bound(Math.max),
      times.length,
      bytesOf(times),
      Buffer.from(group.severities),
      ...group.attributes.map(encode),
      [...extensions.keys()],
      encodeArray("bytea", Array.from(extensions.values(), encode)),
      terms?.minEvents ?? null,
      terms && encodeArray("int4", terms.terms),
      terms && encodeArray("int4", terms.ends),
      terms && bytesOf(terms.rowIndexes),
    ],
  });
}
