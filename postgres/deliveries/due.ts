import { type MustWait } from "#core/deliveries/eligibility.ts";
import { type StoredEvent } from "#core/event.ts";
import { type EventJoin, type EventWriter } from "#core/store/writer.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Tx } from "../db/tx.ts";
import { fetchStoredOrKept } from "../retention/kept-events.ts";
import { IS_DUE } from "../schema/delivery-states.ts";
import { readMustWait } from "../subscriptions/cancellations.ts";
import { admit, type DueDelivery, GATE_COLUMNS, type GateRow, IS_ISOLATED, selectRules } from "./gate.ts";
import { IS_BLOCKED } from "./ordering.ts";
import { earlier, FRONT, type QueuePosition } from "./position.ts";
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
  /** The first delivery that waits for its order key. It stays in the way until it is parked. */
  readonly blockedFrom: QueuePosition | undefined;
  /** Updates that end the due deliveries that may never be attempted. They stay in the way until these are applied. */
  readonly orphans: readonly DeliveryUpdate[];
  /** The time until more may be due: 0 if the batch was cut off, undefined if nothing else is scheduled. */
  readonly nextDueMs: number | undefined;
  /** Where the next read can start. */
  readonly next: QueuePosition;
  /** The subscription's revision in the same snapshot. */
  readonly revision: number | undefined;
}

/** A read ends with the delivery that brings its payloads to this size. */
const MAX_READ_BYTES = 4 * 1024 * 1024;
/** A new delivery is due from the start of its transaction, so the next read starts this long before the present. */
const COMMIT_MARGIN_MICROS = 1_000_000n;

/** How often a queue is read while its deliveries wait for a cancellation or an undo. */
export const RECHECK_MS = 250;

/** A queue without a due delivery has one row, in which the delivery's columns are null. */
interface Row extends GateRow {
  readonly key: number;
  readonly next_due_ms: number | null;
  readonly due_time: string;
  readonly event_time: string;
  readonly is_blocked: boolean;
  /** It is within the size limit. */
  readonly fits: boolean;
}

const EVENT_KEY = {
  time: "delivery.occurred_at",
  source: "delivery.source",
  id: "delivery.event_id",
  when: "fits and not is_blocked",
};

const dueWhere = (condition: string): string => `
select *, ${IS_BLOCKED} as is_blocked from delivery.delivery
where subscription = key and (due_at, position) >= (queue.time, queue.place) and ${IS_DUE}
  and id not in (select unnest((select $5::int8[]))) and ${condition}
order by due_at, position limit queue.size`;

/** The deliveries of the row `queue` to read. $5 has the ids to leave out, or to read. */
const SELECTIONS = {
  due: dueWhere("true"),
  "not-isolated": dueWhere(`not ${IS_ISOLATED}`),
  listed: `select *, false as is_blocked from delivery.delivery where id = any($5::int8[])`,
};

// The subqueries around the parameters hide the lengths of the arrays, so that PostgreSQL keeps one plan for all calls.
const dueSql = (selection: string, join: EventJoin | undefined): string => `
select key, next_due_ms, is_blocked, fits, ${GATE_COLUMNS}, ${microsSql("coalesce(due_at, queued_at)")} as due_time,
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
export function readDue(
  db: Pick<Tx, "query">,
  store: EventSource,
  requests: readonly DueRequest[],
  selection: "due" | "not-isolated" = "due",
): Promise<readonly DueBatch[]> {
  const skipped = requests.flatMap(({ skip }) => skip);
  return read(db, store, requests, selection, skipped);
}

/** Like {@link readDue} for some unfinished deliveries of one subscription, as if their turn had come. */
export async function readAsDue(
  db: Pick<Tx, "query">,
  store: EventSource,
  key: number,
  ids: readonly bigint[],
): Promise<Pick<DueBatch, "ready" | "orphans">> {
  if (ids.length === 0) return { ready: [], orphans: [] };
  return (await read(db, store, [{ key, limit: ids.length, from: FRONT, skip: [] }], "listed", ids))[0]!;
}

async function read(
  db: Pick<Tx, "query">,
  store: EventSource,
  requests: readonly DueRequest[],
  selection: keyof typeof SELECTIONS,
  ids: readonly bigint[],
): Promise<readonly DueBatch[]> {
  const column = <T>(valueOf: (request: DueRequest) => T): T[] => requests.map(valueOf);
  const times = column(({ from }) => from.time);
  const { rows } = await db.query<Row>({
    name: `deliveries.${selection}${store.join ? "" : "-unjoined"}`,
    text: dueSql(SELECTIONS[selection], store.join),
    values: [
      column(({ key }) => key),
      column(({ limit }) => limit),
      encodeArray("timestamptz", times),
      column(({ from }) => from.position),
      encodeArray("int8", ids),
    ],
  });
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
  { limit }: DueRequest,
  rows: readonly Row[],
  events: ReadonlyMap<Row, StoredEvent | undefined>,
  mustWait: MustWait | undefined,
): DueBatch {
  const { revision, next_due_ms: nextDueMs, read_at: readAt, delivery: first } = rows[0]!;
  const found = first === null ? [] : rows;
  const ready: DueDelivery[] = [];
  const orphans: DeliveryUpdate[] = [];
  let waiting: Row | undefined;
  for (const row of found) {
    if (row.is_blocked || !row.fits) continue;
    const admission = admit(row, events.get(row), mustWait);
    if (admission.verdict === "attempt") ready.push(admission.delivery);
    else if (admission.verdict === "end") orphans.push(admission.update);
    else waiting ??= row;
  }
  const blocked = found.find((row) => row.is_blocked);
  const [unread, last] = [found.find(({ fits }) => !fits), found[limit - 1]];
  const left = waiting ?? unread;
  const cutOff = left ? positionOf(left) : last && positionOf(last, 1n);
  const committed = { time: BigInt(readAt) - COMMIT_MARGIN_MICROS, position: 0n };
  return {
    ready,
    orphans,
    blockedFrom: blocked && positionOf(blocked),
    nextDueMs:
      cutOff === undefined ? (nextDueMs ?? undefined) : waiting && ready.length === 0 ? RECHECK_MS : 0,
    next: cutOff === undefined ? committed : earlier(cutOff, committed),
    revision: revision ?? undefined,
  };
}

function positionOf(row: Row, offset = 0n): QueuePosition {
  return { time: BigInt(row.due_time), position: BigInt(row.position) + offset };
}
