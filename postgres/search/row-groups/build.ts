import type pg from "pg";

import { INCOMPLETE_TERM } from "#core/search/terms.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";

import { encodeArray, encodeTimestamptz } from "../../db/binary-format.ts";
import {
  countPendingOffsets,
  ROWS_OF_RANGE,
  RANGES,
  lockPendingRanges,
  rangeValues,
} from "../../log/segments.ts";
import { type Database } from "../../db/pool.ts";
import { transaction, type Tx } from "../../db/tx.ts";
import { boundedText, bytesOf, createColumn, encodeColumn, MAX_EVENTS, TAGS_TEXT } from "./columns.ts";

/** What one step came to. */
export interface GroupRowsResult {
  /** Rows that are in groups now. */
  readonly rows: number;
  /** Offsets that it left to the next step. */
  readonly lag: number;
}

/** What {@link groupRows} is told. */
export interface GroupRowsOptions {
  /** The extension attributes that get columns. */
  readonly extensions: readonly string[];
  /** With fewer offsets to come to it waits for more. Default 2,048: searches look at the rest by themselves, 3 µs each. */
  readonly minOffsets?: number;
}

const DEFAULT_MIN_OFFSETS = 2_048;
/**
 * Terms that fewer than one in so many of the events have are left out: with all, a group would take 250 B an event. Of a small group, as of
 * those that came late, all are kept, or it would seldom be known of one how rare it is there.
 */
export const RARE_TERM_RATIO = 512;
const SMALL_GROUP_ROWS = 1_024;

const MICROS_PER_DAY = 86_400_000_000n;

/** What is read of a row, in this order; then come the extension attributes. Texts, as PostgreSQL writes them. */
const [TIME, SEVERITY, TYPE, SOURCE, SUBJECT, TAGS, TERMS, EXTENSIONS] = [0, 1, 2, 3, 4, 5, 6, 7] as const;

type Row = readonly (string | null)[];

/** Terms of an event, and of all events of a group: where there are more the group tells of no words, as the memory of a step must have a bound. */
const MAX_TERMS = 1_024;
const MAX_ALL_TERMS = 2_000_000;

const ROWS = `
with ${RANGES}
select stored.* from stretch cross join lateral (
  select (extract(epoch from occurred_at) * 1000000)::numeric(24, 0), severity, ${["type", "source", "subject", TAGS_TEXT].map(boundedText).join(", ")},
    case when cardinality(terms) <= ${MAX_TERMS} then terms::text end`;

/**
 * Puts what was stored since into groups, or a portion of that, and moves the positions past it, in one transaction: however it ends, each row is
 * in one group or is still to come. undefined where another process is at it.
 */
export async function groupRows(
  db: Database,
  options: GroupRowsOptions,
): Promise<GroupRowsResult | undefined> {
  const { extensions, minOffsets: least = DEFAULT_MIN_OFFSETS } = options;
  if ((await countPendingOffsets(db, "grouped_offset")) < Math.max(least, 1)) return { rows: 0, lag: 0 };
  return transaction(db, async (tx) => {
    const lock = await tx.query<{ held: boolean }>({
      text: "select pg_try_advisory_xact_lock(hashtext('weir.row-groups')) as held",
    });
    if (!lock.rows[0]!.held) return undefined;
    const ranges = await lockPendingRanges(tx, "grouped_offset", MAX_EVENTS);
    // `offset 0` has PostgreSQL look the rows of each stretch up, and not join them with all events.
    const statement: pg.QueryArrayConfig = {
      text: `${ROWS}${extensions.map((_, index) => `, ${boundedText(`extensions ->> $${9 + index}`)}`).join("")}
    ${ROWS_OF_RANGE}
    offset 0
) as stored`,
      values: [...rangeValues(ranges), ...extensions],
      rowMode: "array",
      types: { getTypeParser: () => String },
    };
    const { rows } = await tx.query<Row & Record<string, never>>(statement);
    for (const [day, own] of byDay(rows)) await insertGroup(tx, day, own, extensions);
    const reached = await tx.query<{ lag: string }>({
      name: "row-groups.reached",
      // On to the next row: the log may have long holes, as of what retention has taken out.
      text: `update events.rollup_era as held set grouped_offset = least(bound, coalesce((
          select "offset" from events.event where event.partition = held.partition and "offset" >= to_offset order by "offset" limit 1
        ), bound))
        from unnest($1::int8[], $2::int8[], $3::int8[]) as reached (era, to_offset, bound) where held.era = reached.era
        returning bound - grouped_offset as lag`,
      values: [
        ranges.map(({ segment: era }) => era),
        ranges.map(({ to }) => to),
        ranges.map(({ end: bound }) => bound),
      ],
    });
    const lag = reached.rows.reduce((sum, each) => sum + Number(each.lag), 0);
    return { rows: rows.length, lag: lag < least ? 0 : lag };
  });
}

/** The rows of each day, UTC, by its start in microseconds since 1970. */
function byDay(rows: readonly Row[]): ReadonlyMap<bigint, readonly Row[]> {
  const days = new Map<bigint, Row[]>();
  for (const row of rows) {
    const day = floorMicros(BigInt(row[TIME]!), MICROS_PER_DAY);
    const own = days.get(day);
    if (own === undefined) days.set(day, [row]);
    else own.push(row);
  }
  return days;
}

const INSERT = `
insert into events.row_group (day, first_time, last_time, events, times, severities, types, sources, subjects, tags, extensions, extension_values,
  least_events, terms, term_ends, term_events)
values ($1::timestamptz, $2::timestamptz, $3::timestamptz, $4, $5, $6, $7, $8, $9, $10, $11, $12::bytea[], $13, $14::int4[], $15::int4[], $16)`;

async function insertGroup(
  tx: Tx,
  day: bigint,
  rows: readonly Row[],
  extensions: readonly string[],
): Promise<void> {
  // Microseconds of one day are exact as doubles.
  const times = Float64Array.from(rows, (row) => Number(BigInt(row[TIME]!) - day));
  const bound = (of: (a: number, b: number) => number): Buffer =>
    encodeTimestamptz(day + BigInt(times.reduce((a, b) => of(a, b))));
  const column = (at: number): Buffer | undefined => {
    const created = createColumn(rows.map((row) => row[at]!));
    return created && encodeColumn(created);
  };
  const terms = collectTerms(rows.map((row) => row[TERMS]!));
  await tx.query({
    name: "row-groups.insert",
    text: INSERT,
    values: [
      encodeTimestamptz(day),
      bound(Math.min),
      bound(Math.max),
      rows.length,
      bytesOf(times),
      Buffer.from(Uint8Array.from(rows, (row) => Number(row[SEVERITY] ?? 0))),
      ...[TYPE, SOURCE, SUBJECT, TAGS].map(column),
      extensions,
      encodeArray(
        "bytea",
        extensions.map((_, index) => column(EXTENSIONS + index)),
      ),
      terms?.minEvents ?? null,
      terms && encodeArray("int4", terms.terms),
      terms && encodeArray("int4", terms.ends),
      terms && bytesOf(terms.rowIndexes),
    ],
  });
}

/** The terms that are kept, and the places of the events that have each, one list after another. */
interface Terms {
  readonly minEvents: number;
  readonly terms: readonly number[];
  readonly ends: readonly number[];
  readonly rowIndexes: Uint16Array;
}

/** undefined where an event has not all of its terms, or too many. */
function collectTerms(texts: readonly (string | null)[]): Terms | undefined {
  const events: number[][] = [];
  const counts = new Map<number, number>();
  let all = 0;
  for (const text of texts) {
    if (text === null || all > MAX_ALL_TERMS) return undefined;
    const own = parseTerms(text);
    all += own.length;
    for (const term of own) counts.set(term, (counts.get(term) ?? 0) + 1);
    events.push(own);
  }
  if (counts.has(INCOMPLETE_TERM)) return undefined;
  const least = texts.length <= SMALL_GROUP_ROWS ? 1 : Math.ceil(texts.length / RARE_TERM_RATIO);
  const terms: number[] = [];
  const ends: number[] = [];
  const next = new Map<number, number>();
  let end = 0;
  for (const [term, count] of counts) {
    if (count < least) continue;
    next.set(term, end);
    terms.push(term);
    ends.push((end += count));
  }
  const rowIndexes = new Uint16Array(end);
  for (const [rowIndex, own] of events.entries()) {
    for (const term of own) {
      const at = next.get(term);
      if (at === undefined) continue;
      rowIndexes[at] = rowIndex;
      next.set(term, at + 1);
    }
  }
  return { minEvents: least, terms, ends, rowIndexes };
}

/** An array of PostgreSQL as it writes it, `{1,-2}`: several times as fast as splitting it, and most of what a step takes. */
function parseTerms(text: string): number[] {
  const terms: number[] = [];
  if (text === "{}") return terms;
  let value = 0;
  let sign = 1;
  for (let at = 1; at < text.length; at += 1) {
    const unit = text.charCodeAt(at);
    if (unit >= DIGIT_ZERO && unit <= DIGIT_NINE) value = value * 10 + unit - DIGIT_ZERO;
    else if (unit === MINUS) sign = -1;
    else {
      terms.push(sign * value);
      value = 0;
      sign = 1;
    }
  }
  return terms;
}

const [MINUS, DIGIT_ZERO, DIGIT_NINE] = [0x2d, 0x30, 0x39];
