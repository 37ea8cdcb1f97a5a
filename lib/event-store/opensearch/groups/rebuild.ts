import { occurredAt } from "#core/event-time.ts";
import { DAY_MS } from "#core/time-units.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { STEP_BYTES } from "../../row-groups/collect.ts";
import { toFloat64s } from "../../row-groups/columns.ts";
import { insertGroup } from "../../row-groups/insert.ts";
import { LISTED_COLUMNS } from "../../row-groups/listing.ts";
import { tryLockGroups } from "../../row-groups/lock.ts";
import { deleteGroup, pickRows } from "../../row-groups/pick.ts";
import { intersect, merge, millisOf, overlaps, type TimeRange } from "../../time-range.ts";
import { type LogEnd } from "../catalog/committed-offsets.ts";
import { type EndRows, isPassed, LOG_ENDS, toLogEnds } from "../catalog/passed.ts";
import { type Cluster } from "../cluster.ts";
import { type Document, toDocument } from "../document.ts";
import { spanOf } from "../index-ranges.ts";
import { firstBytes, inBatches, listHits, loadSources, ORDERS } from "../search/hits.ts";
import { scan } from "../search/scan.ts";
import { listView, refreshView, selectTimes, type View } from "../search/view.ts";
import { encodeGroups, type IndexedEvent } from "./collect.ts";
import { IS_DUE, markStale, rangesAround, rangeSql, toMultirange } from "./stale-times.ts";

/** A step takes about this many events, because erasures wait for it. It takes all the events of its last millisecond. */
const STEP_EVENTS = 4_096;
/** A query has at most 1,024 clauses. */
const MAX_RANGES = 256;
/** Below PostgreSQL's limit on an idle transaction. */
const TIMEOUT_MS = 20_000;

const NEWEST_RANGES = `
select ${rangeSql("span")} as range
from unnest((select times from events.opensearch_stale_time where ${IS_DUE} order by upper(times) desc limit 1)) as span
order by span desc limit ${MAX_RANGES}`;

/** What {@link rebuildStaleGroups} needs. */
export interface Rebuild {
  readonly cluster: Cluster;
  readonly db: Database;
  readonly extensions: readonly string[];
}

/**
 * Rebuilds the groups of the newest stale times from the documents, in one transaction of limited size. Returns whether there
 * were any, or undefined if another process holds the lock.
 */
export function rebuildStaleGroups(
  { cluster, db, extensions }: Rebuild,
  signal: AbortSignal,
): Promise<boolean | undefined> {
  return transaction(db, async (tx) => {
    if (!(await tryLockGroups(tx))) return undefined;
    const newest = (await tx.query<{ range: TimeRange }>({ text: NEWEST_RANGES })).rows.map(
      ({ range }) => range,
    );
    if (newest.length === 0) return false;
    const open = async (ranges: readonly TimeRange[]): Promise<View> => {
      const view = await listView({ cluster, db: tx, timeoutMs: TIMEOUT_MS }, {}, signal);
      const indices = view.indices.filter((index) => ranges.some((range) => overlaps(spanOf(index), range)));
      return refreshView({ ...view, indices, onlyPrimaries: true });
    };
    const ranges = await takeStep(await open(newest), newest);
    const snapshot = await takeSnapshot(tx, ranges);
    await removeRows(tx, snapshot.groups, ranges);
    // The view is opened again, because it must have every document that the snapshot counts as passed.
    const awaited = await groupDocuments(tx, await open(ranges), { ranges, extensions, ...snapshot });
    await clearMarks(tx, snapshot.marks, ranges);
    if (awaited.last !== undefined) {
      const { stored, log } = awaited.last;
      await markStale(tx, rangesAround(awaited.times), {
        ...stored.position,
        log,
        markedAt: snapshot.markedAt,
      });
    }
    return true;
  });
}

/** The newest part of some ranges that has the events of one step. */
async function takeStep(view: View, ranges: readonly TimeRange[]): Promise<readonly TimeRange[]> {
  const hits = await listHits(view, [
    { query: selectTimes(ranges), size: STEP_EVENTS, order: ORDERS["time desc"] },
  ]);
  const taken = firstBytes(hits, STEP_BYTES);
  if (taken.length === hits.length && hits.length < STEP_EVENTS) return ranges;
  const step = { from: millisOf(taken.at(-1)!.occurredAt), before: Infinity };
  return ranges.filter((range) => overlaps(range, step)).map((range) => intersect(range, step));
}

/** PostgreSQL at one moment. Whatever is committed later has its own groups or marks, which the rebuild leaves alone. */
interface Snapshot {
  readonly ends: readonly LogEnd[];
  /** The ids of the groups and of the marks that overlap the ranges. */
  readonly groups: readonly string[];
  readonly marks: readonly string[];
  /** When the latest of those marks was made, in microseconds since 1970. */
  readonly markedAt: bigint;
}

const SNAPSHOT = `
with mark as (select id, marked_at from events.opensearch_stale_time where times && $1::int8multirange and ${IS_DUE})
select ${LOG_ENDS} as ends, array(select id from mark) as marks, (select ${microsSql("max(marked_at)")} from mark) as marked_at,
  array(
    select id from unnest($2::int8multirange) as days cross join lateral (
      select ${LISTED_COLUMNS} from events.row_group
      where day >= to_timestamp(lower(days) / 1000) and day < to_timestamp(upper(days) / 1000)
        and opensearch_index is not null and replaced_at is null
    ) as listed where int8range("from", before) && $1::int8multirange
  ) as groups`;

async function takeSnapshot(tx: Tx, ranges: readonly TimeRange[]): Promise<Snapshot> {
  type Row = Pick<Snapshot, "groups" | "marks"> & { readonly ends: EndRows; readonly marked_at: string };
  const days = ranges.map(({ from, before }) => ({
    from: Math.floor(from / DAY_MS) * DAY_MS,
    before: Math.ceil(before / DAY_MS) * DAY_MS,
  }));
  const { rows } = await tx.query<Row>({
    text: SNAPSHOT,
    values: [toMultirange(ranges), toMultirange(merge(days))],
  });
  const { ends, groups, marks, marked_at: markedAt } = rows[0]!;
  return { ends: toLogEnds(ends), groups, marks, markedAt: BigInt(markedAt) };
}

/** Takes the events in some ranges out of these groups. */
async function removeRows(tx: Tx, ids: readonly string[], ranges: readonly TimeRange[]): Promise<void> {
  const text = `select ${microsSql("day")} as day, times from events.row_group where id = $1`;
  for (const id of ids) {
    const { day, times } = (await tx.query<{ day: string; times: Buffer }>({ text, values: [id] })).rows[0]!;
    const midnight = millisOf(BigInt(day));
    const millis = Array.from(
      toFloat64s(times),
      (sinceMidnight) => midnight + Math.floor(sinceMidnight / 1_000),
    );
    const isKept = (row: number): boolean =>
      !ranges.some(({ from, before }) => from <= millis[row]! && millis[row]! < before);
    const kept = [...millis.keys()].filter(isKept);
    if (kept.length === millis.length) continue;
    const group = await deleteGroup(tx, id);
    if (kept.length > 0) await insertGroup(tx, await pickRows(group, kept));
  }
}

/** The documents whose times must stay stale. */
interface AwaitedDocuments {
  readonly times: readonly bigint[];
  readonly last: Document | undefined;
}

/** Inserts groups for the documents in some ranges that storing has passed. */
async function groupDocuments(
  tx: Tx,
  view: View,
  step: Snapshot & Pick<Rebuild, "extensions"> & { readonly ranges: readonly TimeRange[] },
): Promise<AwaitedDocuments> {
  const times: bigint[] = [];
  let last: Document | undefined;
  let pending: IndexedEvent[] = [];
  let pendingBytes = 0;
  async function insertPending(): Promise<void> {
    for (const insert of await encodeGroups(pending, step.extensions)) await tx.query(insert);
    pending = [];
    pendingBytes = 0;
  }
  for (const index of view.indices) {
    for await (const document of readDocuments({ ...view, indices: [index] }, step.ranges)) {
      if (isPassed(step.ends, document)) {
        pending.push({ stored: document.stored, index: index.id });
        pendingBytes += document.stored.event.data?.bytes.byteLength ?? 0;
        if (pending.length === 2 * STEP_EVENTS || pendingBytes >= STEP_BYTES) await insertPending();
      } else if (document.storedAt <= step.markedAt) {
        // A newer document is about to be committed. This one may have been adopted, and its own offset may be skipped.
        times.push(occurredAt(document.stored));
        last = document;
      }
    }
  }
  await insertPending();
  return { times, last };
}

async function* readDocuments(view: View, ranges: readonly TimeRange[]): AsyncGenerator<Document> {
  const within = selectTimes(ranges);
  const all = {
    filter: undefined,
    now: 0,
    within,
    order: ORDERS.time,
    sizes: [STEP_EVENTS, STEP_EVENTS],
  } as const;
  for await (const { matches } of scan(view, all)) {
    for (const batch of inBatches(matches)) {
      for (const source of await loadSources(view, batch, "payload"))
        if (source !== undefined) yield toDocument(source);
      // One millisecond can have so many documents that the transaction would time out as idle.
      await view.db.query({ text: "select" });
    }
  }
}

async function clearMarks(tx: Tx, ids: readonly string[], ranges: readonly TimeRange[]): Promise<void> {
  const values = [ids, toMultirange(ranges)];
  const marks = "id = any($1::int8[])";
  await tx.query({
    text: `delete from events.opensearch_stale_time where ${marks} and times <@ $2::int8multirange`,
    values,
  });
  await tx.query({
    text: `update events.opensearch_stale_time set times = times - $2::int8multirange where ${marks}`,
    values,
  });
}
