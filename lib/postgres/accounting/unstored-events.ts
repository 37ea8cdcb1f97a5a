import { type KnownText, type PartlyKnownEvents } from "#core/filter/partly-known.ts";
import { type TimeBounds } from "#core/filter/time-bounds.ts";

import { microsSql } from "../db/encoding/columns.ts";

// Describes any number of events that could not be stored, in limited memory. Up to MAX_GROUPS events are described one by
// one. More are put into ever larger groups, of which only the common part is kept:
//
//   /devices/17   ping   3 May      one group:  /devices/1*   ping   from 3 May to 5 May
//   /devices/18   ping   5 May

/**
 * SQL for a subquery with one row for each event. In its text columns `source`, `type`, `subject` and `tenant`, null means
 * that the event has none, and '' that it is unknown. The timestamps `time`, `first_receive_time` and `last_receive_time` are
 * null if they are unknown.
 */
export type UnstoredEventsSql = string;

const MAX_GROUPS = 5_000;
/** A text of this many bytes may have been cut, here or in the index of dead letters. */
const MAX_WHOLE_BYTES = 250;
const TEXTS = ["source", "type", "subject", "tenant"] as const;
/** From the finest to the coarsest. Types and tenants go last, because they decide who may be told. */
const GROUP_KEYS = ["source, type, tenant, date_trunc('day', time)", "type, tenant", "tenant", "()"];

/** The lowest and the highest text. Null if no event has one. */
type TextRange = readonly [lowest: string, highest: string] | null;
/** In microseconds since 1970. Null if unknown. */
type TimeRange = readonly [first: string | null, last: string | null];

/** A row of the statements that {@link describeUnstored} runs. */
export interface UnstoredRow extends Readonly<Record<(typeof TEXTS)[number], TextRange>> {
  readonly time: TimeRange;
  readonly receive_time: TimeRange;
}

function textRange(column: string): string {
  const text = `left(coalesce(${column}, ''), ${MAX_WHOLE_BYTES}) collate "C"`;
  return `case when count(${column}) > 0 then array[min(${text}), max(${text})] end as ${column}`;
}

function extreme(aggregate: "min" | "max", column: string): string {
  const isKnown = `${column} > '-infinity' and ${column} < '10000-01-01Z'`;
  return `case when count(*) filter (where ${isKnown}) = count(*) then ${microsSql(`${aggregate}(${column})`)}::text end`;
}

const SELECT = `select ${TEXTS.map(textRange).join(", ")},
  array[${extreme("min", "time")}, ${extreme("max", "time")}] as time,
  array[${extreme("min", "first_receive_time")}, ${extreme("max", "last_receive_time")}] as receive_time`;

/** Returns groups that together cover all the events. */
export async function describeUnstored(
  events: UnstoredEventsSql,
  query: (text: string) => Promise<readonly UnstoredRow[]>,
): Promise<readonly PartlyKnownEvents[]> {
  const limit = `limit ${MAX_GROUPS + 1}`;
  const numbered = `select *, row_number() over () as number from (${events} ${limit}) as event`;
  let rows = await query(`${SELECT} from (${numbered}) as event group by number`);
  for (const keys of GROUP_KEYS) {
    if (rows.length <= MAX_GROUPS) break;
    rows = await query(`${SELECT} from (${events}) as event group by ${keys} having count(*) > 0 ${limit}`);
  }
  return rows.map((row) => ({
    source: toKnownText(row.source),
    type: toKnownText(row.type),
    subject: toKnownText(row.subject),
    tenant: toKnownText(row.tenant),
    time: toBounds(row.time),
    receiveTime: toBounds(row.receive_time),
  }));
}

function toKnownText(range: TextRange): KnownText | undefined {
  if (range === null) return "absent";
  const [lowest, highest] = range;
  const text = lowest === highest ? lowest : commonPrefix(lowest, highest);
  if (text === "") return undefined;
  return { text, isPrefix: lowest !== highest || Buffer.byteLength(text) >= MAX_WHOLE_BYTES };
}

function commonPrefix(one: string, other: string): string {
  let length = 0;
  for (const character of one) {
    if (!other.startsWith(character, length)) break;
    length += character.length;
  }
  return one.slice(0, length);
}

function toBounds([first, last]: TimeRange): TimeBounds {
  return {
    ...(first !== null && { from: BigInt(first) }),
    ...(last !== null && { before: BigInt(last) + 1n }),
  };
}
