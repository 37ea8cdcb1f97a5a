import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { STEP_BYTES } from "../../../row-groups/collect.ts";
import { boundedText, decodeColumn, MAX_EVENTS, toFloat64s } from "../../../row-groups/columns.ts";
import { insertGroup } from "../../../row-groups/insert.ts";
import { tryLockGroups } from "../../../row-groups/lock.ts";
import { unknownLists } from "../../../row-groups/payloads/collect-lists.ts";
import { unknownPayloads } from "../../../row-groups/payloads/collect.ts";
import { GROUP_COLUMNS, pickRows, type StoredGroup } from "../../../row-groups/pick.ts";
import { isProcessed, lockLog } from "../../log/segments.ts";
import { groupLocated, LOCATION, type Location } from "./build.ts";
import { regroupTimes } from "./regroup.ts";

// Groups that an earlier version has built have no list columns, and the oldest have no payload columns either, and do not say
// which events they hold. A row's time, type, source and subject are its key. If the groups have as many rows with a key as there are events with it, these are
// their events, which move to a new group. Other groups stay as they are, however much their times overlap.

const KEY_COLUMNS = { types: "type", sources: "source", subjects: "subject" } as const;
type KeyColumn = keyof typeof KEY_COLUMNS;

const MAX_GROUPS = 256;
/** The limit on the events that a step looks at. */
const MAX_CANDIDATES = 4 * MAX_EVENTS;
/** Events that cannot be told apart must move together, so they may exceed a step's bytes, up to this. */
const MAX_BYTES = 4 * STEP_BYTES;
/** Each time is searched for in every group that may have it. */
const MAX_SHARED_TIMES = 64;

const UNFINISHED = "events.row_group where list_ends is null";

// The small groups come last. They include what was left of the others, and together those rows can usually be matched.
const NEXT_GROUPS = `
select ${GROUP_COLUMNS} from events.row_group where id = any(array(
  select id from (
    select id, sum(events) over (order by events desc, id) as total from ${UNFINISHED} and day = (select max(day) from ${UNFINISHED})
  ) as running where total <= ${MAX_EVENTS} order by total limit ${MAX_GROUPS}
))`;

interface Candidate extends Location {
  readonly key: readonly (string | null)[];
}

interface Row {
  readonly time: string;
  readonly key: string;
}

/**
 * Gives payload and list columns to some events of the newest day that has groups without both, in one transaction of limited
 * size. Returns whether there were any, or undefined if another process holds the lock.
 *
 * @param extensions The extension attributes that get columns, besides those that the groups have.
 */
export async function backfillPayloads(
  db: Database,
  extensions: readonly string[],
): Promise<boolean | undefined> {
  const found = await db.pool.query({
    name: "row-groups.unfinished",
    text: `select from ${UNFINISHED} limit 1`,
  });
  if (found.rowCount === 0) return false;
  return transaction(db, async (tx) => {
    if (!(await tryLockGroups(tx))) return undefined;
    // Retention and a rebuild by hand delete groups without that lock, and would miss those that are inserted here.
    await lockLog(tx);
    await tx.query({ text: "lock table only events.event in access share mode" });
    const { rows: groups } = await tx.query<StoredGroup>({ text: NEXT_GROUPS });
    if (groups.length > 0) await rebuild(tx, groups, extensions);
    return groups.length > 0;
  });
}

async function rebuild(tx: Tx, groups: readonly StoredGroup[], extensions: readonly string[]): Promise<void> {
  const columns = (Object.keys(KEY_COLUMNS) as KeyColumn[]).filter((name) =>
    groups.every((group) => group[name] !== null),
  );
  const rows = groups.map((group) => rowsOf(group, columns));
  const times = [...new Set(rows.flat().map(({ time }) => time))]
    .map(BigInt)
    .toSorted((a, b) => Number(a - b));
  const candidates = await findCandidates(tx, times, columns);
  // If the list was cut off, nothing is certain from its last time on.
  const end = candidates.length > MAX_CANDIDATES ? BigInt(candidates.at(-1)!.time) : times.at(-1)! + 1n;
  const eventsByKey = new Map<string, Candidate[]>();
  await forEachInTurns(candidates, undefined, (event) => {
    const key = JSON.stringify([event.time, ...event.key]);
    if (BigInt(event.time) < end) eventsByKey.getOrInsert(key, []).push(event);
  });

  /** Takes rows out of their groups. With `keepAsUnknown`, they form groups whose events are scanned for the columns that they lack. */
  async function remove(isRemoved: (row: Row) => boolean, keepAsUnknown = false): Promise<void> {
    for (const [index, group] of groups.entries()) {
      const { removed = [], kept = [] } = Object.groupBy(rows[index]!.keys(), (row) =>
        isRemoved(rows[index]![row]!) ? "removed" : "kept",
      );
      if (removed.length === 0) continue;
      await tx.query({ text: "delete from events.row_group where id = $1", values: [group.id] });
      if (kept.length > 0) await insertGroup(tx, await pickRows(group, kept));
      if (!keepAsUnknown) continue;
      const picked = await pickRows(group, removed);
      const payloads = picked.payloads ?? unknownPayloads(removed.length);
      await insertGroup(tx, { ...picked, payloads, lists: unknownLists(removed.length) });
    }
  }

  const rowsByKey = Map.groupBy(rows.flat(), ({ key }) => key);
  const matched = oneStepOf(
    [...eventsByKey].filter(([key, { length }]) => length === rowsByKey.get(key)?.length),
  );
  if (matched.size > 0) {
    await remove(({ key }) => matched.has(key));
    const all = [...extensions, ...groups.flatMap((group) => group.extensions)];
    return groupLocated(tx, [...matched.values()].flat(), all);
  }
  // Other groups have rows with the same keys, so all the events with these times must be grouped again.
  const eventsByTime = Map.groupBy(candidates, ({ time }) => BigInt(time));
  const first = times.filter((time) => time < end).slice(0, MAX_SHARED_TIMES);
  const shared = oneStepOf(first.map((time) => [time, eventsByTime.get(time) ?? []]));
  if (shared.size > 0) return regroupTimes(tx, [...shared.keys()]);
  return remove(({ time }) => BigInt(time) === times[0], true);
}

function rowsOf(group: StoredGroup, columns: readonly KeyColumn[]): readonly Row[] {
  const decoded = columns.map((name) => decodeColumn(group[name]!, group.events));
  const day = BigInt(group.day_micros);
  return Array.from(toFloat64s(group.times), (sinceMidnight, row) => {
    const time = String(day + BigInt(sinceMidnight));
    const values = decoded.map((column) => column.values[column.codes[row]! - 1] ?? null);
    return { time, key: JSON.stringify([time, ...values]) };
  });
}

/** The grouped events with some times, oldest first, up to one over the limit. */
async function findCandidates(
  tx: Tx,
  times: readonly bigint[],
  columns: readonly KeyColumn[],
): Promise<readonly Candidate[]> {
  const key = `json_build_array(${columns.map((name) => boundedText(KEY_COLUMNS[name])).join(", ")})`;
  const { rows } = await tx.query<Candidate>({
    text: `select ${LOCATION}, ${key} as key from events.event
      where occurred_at = any($1::timestamptz[]) and ${isProcessed("grouped_offset")} order by occurred_at limit ${MAX_CANDIDATES + 1}`,
    values: [encodeArray("timestamptz", times)],
  });
  return rows;
}

/** The first sets of events, as many as fill a step. It passes over a set that is too large for any step. */
function oneStepOf<Key>(
  sets: readonly (readonly [Key, readonly Location[]])[],
): Map<Key, readonly Location[]> {
  const taken = new Map<Key, readonly Location[]>();
  let total = 0;
  for (const [key, events] of sets) {
    const bytes = events.reduce((sum, each) => sum + each.bytes, 0);
    if (bytes > MAX_BYTES) continue;
    if (taken.size > 0 && total + bytes > STEP_BYTES) break;
    taken.set(key, events);
    total += bytes;
  }
  return taken;
}
