import { expiryOf } from "#core/retention/expiry.ts";
import { KEEP_FOREVER, type ShortRetention } from "#core/retention/rule.ts";
import { type ShortPeriod } from "#core/store/maintenance.ts";
import { periodOfSize, type TimeSpan } from "#core/store/periods.ts";
import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { findOlderProcesses } from "#postgres/db/version-gate.ts";
import { listShortParts, MAX_REMOVED_TYPES, recordShortExpiry } from "#postgres/retention/short-parts.ts";
import { sourceMatches } from "#postgres/retention/sources.ts";

import { raiseShortFloors } from "../log/floor.ts";
import { recordLastReceived } from "../log/receive-time.ts";
import { pendingSegments } from "../log/segments.ts";
import { changePartitions, lockEvents, waitingLonger } from "../partitions/change.ts";
import { timeIsIn } from "../partitions/tables.ts";
import { readVersion, type Recount, recount, replaceRollups } from "../rollups/recount.ts";
import { removeFromGroups } from "../search/row-groups/regroup.ts";
import { ERASURE_LOCKS } from "../write/erase.ts";
import { type AttachedPart, dayTable, listAttachedParts, partTable } from "./catalog.ts";

// One transaction removes a period's rows with everything that is derived from them, so totals always agree with the rows.
// That transaction is short, because the slow work comes before or after it:
//
//   who waits   work
//   nobody      For each hour, count the rows that stay, and list the types of those that go.
//   erasures    Repeat that for the hours whose rollups have changed meanwhile. Replace the rollups, and delete the parts' row groups.
//   storing     Preserve what must outlive the events, record what has expired, raise the parts' log floors, and drop the day tables.
//   nobody      Later, cleanup.ts deletes the keys and finished deliveries.

/** Rows of a late table are deleted while storing waits, so a period has about this many at most. */
const MAX_LATE_ROWS = 20_000;

/** Implements `ShortMaintenance.listExpired`. */
export async function listExpiredDays(
  db: Database,
  short: ShortRetention,
  now: number,
  maxLateRows: number = MAX_LATE_ROWS,
): Promise<readonly ShortPeriod[]> {
  const layout = { rule: { ...KEEP_FOREVER, short }, parts: await listShortParts(db) };
  const patternsByDay = new Map<number, string[]>();
  const periods: ShortPeriod[] = [];
  for (const part of await listAttachedParts(db.pool))
    for (let day = part.from; day < part.before; day += DAY_MS) {
      if (expiryOf(layout, part.pattern, day).time > now) break;
      if (part.days.includes(day)) patternsByDay.getOrInsert(day, []).push(part.pattern);
      else periods.push(...(await listLatePeriods(db, part, day, maxLateRows)));
    }
  for (const [day, patterns] of patternsByDay)
    periods.push({ from: day, before: day + DAY_MS, sources: patterns });
  return periods.toSorted((a, b) => a.from - b.from);
}

/** Lists the periods in which a day has rows in a part's late table. There are several if it has many rows. */
async function listLatePeriods(
  db: Database,
  part: AttachedPart,
  day: number,
  maxRows: number,
): Promise<readonly ShortPeriod[]> {
  const timeOfRow = async (span: TimeSpan, index: number): Promise<number | undefined> => {
    const { rows } = await db.pool.query<{ time: number }>(
      `select ${millisSql("occurred_at")} as time from events.event where ${isIn({ ...span, sources: [part.pattern] })}
      order by occurred_at offset ${index} limit 1`,
    );
    return rows[0]?.time;
  };
  const periods: ShortPeriod[] = [];
  let rest = { from: day, before: day + DAY_MS };
  while (rest.from < rest.before && (await timeOfRow(rest, 0)) !== undefined) {
    const last = await timeOfRow(rest, maxRows);
    const before = last === undefined ? rest.before : last + 1;
    periods.push({ from: rest.from, before, sources: [part.pattern] });
    rest = { from: before, before: rest.before };
  }
  return periods;
}

/** SQL: whether an event is in a period. */
function isIn(period: ShortPeriod): string {
  return `(${timeIsIn(period)} and ${sourceMatches(period.sources)})`;
}

/** What the removal of a period changes in one of its hours. */
interface HourChange {
  readonly hour: number;
  /** The version of the hour's rollups, which was read first. The other fields are valid while the rollups have this version. */
  readonly version: string;
  /** The types of the events that go, by pattern. */
  readonly types: ReadonlyMap<string, readonly string[]>;
  /** The rollups of the events that stay. Undefined if no event goes. */
  readonly staying: Recount | undefined;
}

/** Implements `ShortMaintenance.remove`. Returns whether there were events, or undefined if a part is gone. */
export async function removeShortPeriod(
  db: Database,
  period: ShortPeriod,
  preserve: (tx: Tx) => Promise<void>,
  signal: AbortSignal,
): Promise<boolean | undefined> {
  const changes: HourChange[] = [];
  for (let hour = Math.floor(period.from / HOUR_MS) * HOUR_MS; hour < period.before; hour += HOUR_MS) {
    signal.throwIfAborted();
    changes.push(await readChange(db.pool, period, hour));
  }
  const hasOlderProcesses = (await findOlderProcesses(db.pool)).length > 0;
  return changePartitions(db, async (tx) => {
    const parts = (await listAttachedParts(tx)).filter(
      ({ pattern, from, before }) =>
        period.sources.includes(pattern) && from <= period.from && period.before <= before,
    );
    // Without a short part, the events of its sources have the long retention.
    if (parts.length < period.sources.length) return undefined;
    await waitingLonger(tx, () => tx.query({ text: ERASURE_LOCKS }));
    for (const [index, { hour, version }] of changes.entries()) {
      const currentVersion = await readVersion(tx, hour);
      if (currentVersion !== version) changes[index] = await readChange(tx, period, hour);
    }
    const recounts = changes.flatMap(({ staying }) => staying ?? []);
    await replaceRollups(tx, recounts);
    const partIds = parts.map(({ id }) => id);
    await removeFromGroups(tx, partIds, period);
    // `preserve` pauses storing. It waits only for the batches that are being stored, which a busy installation always has.
    await waitingLonger(tx, () => preserve(tx));
    const removed = parts.map(({ id, pattern }) => ({
      id,
      condition: isIn({ ...period, sources: [pattern] }),
    }));
    await raiseShortFloors(tx, removed, hasOlderProcesses);
    await recordLastReceived(tx, "short", { table: "event", condition: isIn(period), before: period.before });
    const hadEvents = await recordExpiry(tx, parts, period, changes);
    await removeRows(tx, parts, period);
    return hadEvents;
  });
}

async function readChange(db: Pick<Tx, "query">, period: ShortPeriod, hour: number): Promise<HourChange> {
  const version = await readVersion(db, hour);
  const span = { from: Math.max(period.from, hour), before: Math.min(period.before, hour + HOUR_MS) };
  const types = new Map<string, readonly string[]>();
  for (const pattern of period.sources) {
    const events = `events.event where ${isIn({ ...span, sources: [pattern] })}`;
    types.set(pattern, await listTypes(db, events));
  }
  const hasEvents = types.values().some(({ length }) => length > 0);
  if (!hasEvents) return { hour, version, types, staying: undefined };
  // A whole hour needs only a condition on the source. With that, PostgreSQL does not read the tables of the events that go.
  const isWholeHour = span.before - span.from === HOUR_MS;
  const isRemoved = isWholeHour ? sourceMatches(period.sources) : isIn(period);
  const staying = await recount(db, hour, `not ${isRemoved}`);
  return { hour, version, types, staying };
}

/** Lists the types of some events, up to one more than a part records. `events` is the SQL that follows `from`. */
async function listTypes(db: Pick<Tx, "query">, events: string): Promise<readonly string[]> {
  const text = `select type from (select distinct type from ${events} offset 0) as types limit ${MAX_REMOVED_TYPES + 1}`;
  return (await db.query<{ type: string }>({ text })).rows.map(({ type }) => type);
}

/** Records what expires from each part, while storing is paused. Returns whether that includes any events. */
async function recordExpiry(
  tx: Tx,
  parts: readonly AttachedPart[],
  period: ShortPeriod,
  changes: readonly HourChange[],
): Promise<boolean> {
  let hadEvents = false;
  for (const { id, pattern } of parts) {
    // An event that is not in the rollups yet has changed no version, so its hour may have been read without it.
    const notRolledUp = `(with ${pendingSegments("next_offset")} table segment) as pending cross join lateral (
      select type from events.event
      where event.partition = pending.partition and "offset" >= from_offset and ${isIn({ ...period, sources: [pattern] })} offset 0
    ) as stored`;
    const types = [
      ...changes.flatMap((change) => change.types.get(pattern)!),
      ...(await listTypes(tx, notRolledUp)),
    ];
    const { rows } = await tx.query<{ last: Date | null }>({
      text: `select max(occurred_at) as last from events.${partTable({ id })} where ${timeIsIn(period)}`,
    });
    await recordShortExpiry(tx, id, period.before, { types: [...new Set(types)], last: rows[0]!.last });
    hadEvents ||= types.length > 0;
  }
  if (hadEvents)
    await tx.query({
      text: "insert into events.short_cleanup (day) values ($1) on conflict (day) do update set day = excluded.day",
      values: [new Date(periodOfSize(period.from, "day").from)],
    });
  return hadEvents;
}

async function removeRows(tx: Tx, parts: readonly AttachedPart[], period: ShortPeriod): Promise<void> {
  const isWholeDay = period.before - period.from === DAY_MS;
  const tables: string[] = [];
  for (const part of parts) {
    if (isWholeDay && part.days.includes(period.from)) tables.push(`events.${dayTable(part, period.from)}`);
    else await tx.query({ text: `delete from events.${partTable(part)} where ${timeIsIn(period)}` });
  }
  if (tables.length === 0) return;
  await lockEvents(tx);
  await tx.query({ text: `drop table ${tables.join(", ")}` });
}
