import type pg from "pg";

import { type MustWait } from "#core/deliveries/eligibility.ts";
import { type StoredEvent } from "#core/event.ts";
import { type EventJoin, type EventWriter } from "#core/store/writer.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Tx } from "../db/tx.ts";
import { fetchStoredOrKept } from "../retention/kept-events.ts";
import { readMustWait } from "../subscriptions/cancellations.ts";
import { admit, type DueDelivery, GATE_COLUMNS, type GateRow, selectRules } from "./gate.ts";
import { earlier, FRONT, type QueuePosition } from "./position.ts";
import { dueExcept, listed, type Selection } from "./selections.ts";
import { type DeliveryUpdate } from "./updates.ts";

/** Where the events of deliveries are. */
export type EventSource = Pick<EventWriter<Tx>, "fetch" | "join">;

/** What to read of one queue. */
export interface DueRequest {
  /** The subscription's key. */
  readonly key: number;
  readonly limit: number;
  readonly from: QueuePosition;
  /** The ids of deliveries to leave out. */
  readonly skip: readonly bigint[];
}

/** What was read of one queue. */
export interface DueBatch {
  readonly ready: readonly DueDelivery[];
  /** By order key, the next deliveries after the one in `ready`, which a pull may lease with it. Only `withRuns` selects any. */
  readonly followers: ReadonlyMap<DueDelivery["orderKey"], readonly DueDelivery[]>;
  /** The read has left due deliveries behind. */
  readonly isCutOff: boolean;
  /** The first delivery that waits for another of its order key. Reads keep finding it until the caller parks it. */
  readonly blockedFrom: QueuePosition | undefined;
  /** All such deliveries that were read. */
  readonly blockedIds: readonly bigint[];
  /**
   * Updates that end the due deliveries that must not be attempted, such as those that are too old or whose
   * event was erased. Reads keep finding those deliveries until the caller applies the updates.
   */
  readonly undeliverable: readonly DeliveryUpdate[];
  /** The time until more may be due: 0 if the batch was cut off, undefined if nothing else is scheduled. */
  readonly nextDueMs: number | undefined;
  /** Where the next read can start. */
  readonly next: QueuePosition;
  /** The subscription's revision in the same snapshot. */
  readonly revision: number | undefined;
}

/** A read ends with the delivery that brings its payloads to this size. */
export const MAX_READ_BYTES: number = 4 * 1024 * 1024;
/** A new delivery is due from the start of its transaction, so the next read starts this long before the present. */
export const COMMIT_MARGIN_MICROS = 1_000_000n;

/** How often a queue is read while its deliveries wait for a cancellation or an undo. */
export const RECHECK_MS = 250;

/** A queue without a due delivery has one row, in which the delivery's columns are null. */
interface Row extends GateRow {
  readonly key: number;
  readonly next_due_ms: number | null;
  readonly due_time: string;
  readonly event_time: string;
  readonly is_blocked: boolean;
  readonly run_index: number | null;
  /** It is within the size limit. */
  readonly fits: boolean;
}

const EVENT_KEY = {
  time: "delivery.occurred_at",
  source: "delivery.source",
  id: "delivery.event_id",
  when: "fits and not is_blocked",
  // `readEvents` fetches the others.
  isRecent: true,
};

// The subqueries around the parameters hide the lengths of the arrays, so that PostgreSQL keeps one plan for all calls.
const dueSql = (selection: string, join: EventJoin | undefined): string => `
select key, next_due_ms, is_blocked, run_index, fits, ${GATE_COLUMNS}, ${microsSql("coalesce(due_at, queued_at)")} as due_time,
  ${microsSql("delivery.occurred_at")} as event_time ${join ? ", event.*" : ""}
from (
  select queue.*, front.*,
    sum(case when is_blocked then 0 else data_size end) over (rows unbounded preceding) - data_size < ${MAX_READ_BYTES} as fits
  from (
    select *,
      (select date_part('epoch', due_at - statement_timestamp()) * 1000 from delivery.delivery
        where subscription = key and due_at > statement_timestamp() order by due_at limit 1) as next_due_ms
    from unnest((select $1::int4[]), (select $2::int4[]), (select $3::timestamptz[]), (select $4::int8[]))
      as wanted (key, size, time, place)
    left join lateral (${selectRules("wanted.key")}) as rules on true
    offset 0
  ) as queue
  left join lateral (${selection}) as front on true
) as delivery
${join ? `left join lateral (${join.byKey(EVENT_KEY)}) as event on true` : ""}`;

/**
 * Reads the due deliveries of several subscriptions in one statement, longest due first, and returns a batch for each
 * request. Large payloads cut off the later requests first. It changes nothing.
 */
export async function readDue(
  db: Pick<Tx, "query">,
  store: EventSource,
  requests: readonly DueRequest[],
): Promise<readonly DueBatch[]> {
  const read = prepareRead(store, requests, dueExcept(requests.flatMap(({ skip }) => skip)));
  return read.interpret(db, await db.query(read.statement));
}

/** Like {@link readDue} for some unfinished deliveries of one subscription, as if their turn had come. */
export async function readAsDue(
  db: Pick<Tx, "query">,
  store: EventSource,
  key: number,
  ids: readonly bigint[],
): Promise<Pick<DueBatch, "ready" | "undeliverable">> {
  if (ids.length === 0) return { ready: [], undeliverable: [] };
  const read = prepareRead(store, [{ key, limit: ids.length, from: FRONT }], listed(ids));
  return (await read.interpret(db, await db.query(read.statement)))[0]!;
}

/** A read of queues that has not run yet, so that it can share a round trip with other statements. */
export interface PendingRead {
  readonly statement: Statement;
  /** Passes the statement's rows through the gate, and returns a batch for each request. It may fetch their events. */
  interpret(db: Pick<Tx, "query">, result: pg.QueryResult): Promise<readonly DueBatch[]>;
}

type Request = Omit<DueRequest, "skip">;

/** Like {@link readDue}, for any selection of deliveries. */
export function prepareRead(
  store: EventSource,
  requests: readonly Request[],
  selection: Selection,
): PendingRead {
  const column = <T>(valueOf: (request: Request) => T): T[] => requests.map(valueOf);
  const times = column(({ from }) => from.time);
  return {
    statement: {
      name: `deliveries.${selection.name}${store.join ? "" : "-unjoined"}`,
      text: dueSql(selection.sql, store.join),
      values: [
        column(({ key }) => key),
        column(({ limit }) => limit),
        encodeArray("timestamptz", times),
        column(({ from }) => from.position),
        ...selection.values,
      ],
    },
    interpret: (db, { rows }) => toBatches(db, store, requests, rows),
  };
}

async function toBatches(
  db: Pick<Tx, "query">,
  store: EventSource,
  requests: readonly Request[],
  rows: readonly Row[],
): Promise<readonly DueBatch[]> {
  const rowsOfQueue = Map.groupBy(rows, ({ key }) => key);
  const events = await readEvents(db, store, rows);
  const batches: DueBatch[] = [];
  for (const request of requests) {
    const own = rowsOfQueue.get(request.key)!;
    const { recovery, delivery } = own[0]!;
    const mustWait = recovery === null || delivery === null ? undefined : await readMustWait(db, recovery);
    batches.push(toBatch(request, own, events, mustWait));
  }
  return batches;
}

/** Returns each row's event. Those that no join found are fetched, each once: from the store, or else from the kept events. */
async function readEvents(
  db: Pick<Tx, "query">,
  store: EventSource,
  rows: readonly Row[],
): Promise<ReadonlyMap<Row, StoredEvent | undefined>> {
  const wanted = rows.filter((row) => row.delivery !== null && row.fits && !row.is_blocked);
  const events = new Map(wanted.map((row) => [row, store.join?.eventOf(row)]));
  const unjoined = wanted.filter((row) => events.get(row) === undefined);
  if (unjoined.length === 0) return events;
  const groups = [
    ...Map.groupBy(unjoined, (row) => `${row.event_time}\0${row.event_source}\0${row.event_id}`).values(),
  ];
  const keys = groups.map(([row]) => ({
    occurredAt: BigInt(row!.event_time),
    source: row!.event_source,
    eventId: row!.event_id,
  }));
  const fetched = await fetchStoredOrKept(db, store, keys);
  for (const [index, group] of groups.entries()) for (const row of group) events.set(row, fetched[index]);
  return events;
}

function toBatch(
  { limit }: Request,
  rows: readonly Row[],
  events: ReadonlyMap<Row, StoredEvent | undefined>,
  mustWait: MustWait | undefined,
): DueBatch {
  const { revision, next_due_ms: nextDueMs, read_at: readAt } = rows[0]!;
  const found = rows.filter((row) => row.run_index === 0);
  const ready: DueDelivery[] = [];
  const undeliverable: DeliveryUpdate[] = [];
  let waiting: Row | undefined;
  for (const row of found) {
    if (row.is_blocked || !row.fits) continue;
    const admission = admit(row, events.get(row), mustWait);
    if (admission.verdict === "attempt") ready.push(admission.delivery);
    else if (admission.verdict === "end") undeliverable.push(admission.update);
    else waiting ??= row;
  }
  const blocked = found.filter((row) => row.is_blocked);
  const [unread, last] = [found.find(({ fits }) => !fits), found[limit - 1]];
  const left = waiting ?? unread;
  const cutOff = left ? positionOf(left) : last && positionOf(last, 1n);
  const committed = { time: BigInt(readAt) - COMMIT_MARGIN_MICROS, position: 0n };
  return {
    ready,
    followers: toFollowers(rows, events, mustWait),
    isCutOff: cutOff !== undefined,
    undeliverable,
    blockedFrom: blocked[0] && positionOf(blocked[0]),
    blockedIds: blocked.map((row) => BigInt(row.delivery)),
    nextDueMs:
      cutOff === undefined ? (nextDueMs ?? undefined) : waiting && ready.length === 0 ? RECHECK_MS : 0,
    next: cutOff === undefined ? committed : earlier(cutOff, committed),
    revision: revision ?? undefined,
  };
}

/** A run ends before the first delivery that may not be attempted. That one is dealt with when its own turn comes. */
function toFollowers(
  rows: readonly Row[],
  events: ReadonlyMap<Row, StoredEvent | undefined>,
  mustWait: MustWait | undefined,
): DueBatch["followers"] {
  const followers = new Map<DueDelivery["orderKey"], DueDelivery[]>();
  for (const row of rows) {
    if (!row.run_index || !row.fits) continue;
    const admission = admit(row, events.get(row), mustWait);
    if (admission.verdict !== "attempt") continue;
    const { delivery } = admission;
    const run = followers.getOrInsert(delivery.orderKey, []);
    if (row.run_index === run.length + 1) run.push(delivery);
  }
  return followers;
}

function positionOf(row: Row, offset = 0n): QueuePosition {
  return { time: BigInt(row.due_time), position: BigInt(row.position) + offset };
}
