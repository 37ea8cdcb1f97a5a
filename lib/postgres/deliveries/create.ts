import { plausibleTime } from "#core/accept-time.ts";
import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { groupOf } from "#core/subscriptions/groups.ts";
import { isPush } from "#core/subscriptions/subscription.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Tx } from "../db/tx.ts";
import { fairByOf, type Recipient } from "../subscriptions/recipients.ts";
import { admit, type DueDelivery, GATE_COLUMNS, type GateRow, selectRules } from "./gate.ts";
import { coalesceKey, eventHash, groupKey, orderKey } from "../schema/keys.ts";

/** An event and the subscriptions that it matches. */
export interface Match {
  readonly stored: StoredEvent;
  /** When the event was stored, in microseconds since 1970. Default: in this transaction. If it is given, the age of the deliveries starts now. */
  readonly storedAt?: bigint;
  /** For the catch-up of an ordered subscription, when it started. Its deliveries count as queued then, ahead of all others. */
  readonly firstSince?: bigint | undefined;
  readonly recipients: readonly Recipient[];
}

interface Row extends Omit<Match, "recipients"> {
  readonly hash: string;
  readonly recipient: Recipient;
}

const ROWS_PER_STATEMENT = 5_000;

const NEW = bulkRows<Row>(
  {
    subscription: ["int4", ({ recipient }) => recipient.key],
    source: ["text", ({ stored }) => stored.event.source],
    event_id: ["text", ({ stored }) => stored.event.id],
    occurred_at: ["timestamptz", ({ stored }) => occurredAt(stored)],
    stored_at: ["timestamptz", ({ storedAt }) => storedAt],
    event_hash: ["text", ({ hash }) => hash],
    order_key: ["int8", ({ stored, recipient }) => (recipient.ordered ? orderKey(stored.event) : null)],
    coalesce_key: ["text", coalesceKeyOf],
    data_size: ["int4", ({ stored }) => stored.event.data?.bytes.byteLength ?? 0],
    event_type: ["text", ({ stored, recipient }) => (recipient.tenant === null ? null : stored.event.type)],
    age_from: ["timestamptz", ageStartOf],
    not_before: ["timestamptz", delayEndOf],
    first_since: ["timestamptz", ({ firstSince }) => firstSince],
    group_key: ["int8", groupKeyOf],
  },
  { hidesCount: true },
);

// unnest keeps the order of the arrays, so positions follow the order of the events. Subtracting 2^52 puts
// the deliveries with a `first_since` ahead of all others, still in that order, and a JavaScript number holds them exactly.
const INSERT = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, stored_at, event_hash, order_key, coalesce_key,
  group_key, data_size, event_type, age_from, not_before, due_at, queued_at, position)
select subscription, source, event_id, occurred_at, coalesce(stored_at, now()), event_hash::uuid, order_key, coalesce_key::uuid,
  group_key, data_size, event_type, greatest(case when stored_at is null then age_from else now() end, not_before), not_before,
  greatest(coalesce(first_since, now()), not_before), coalesce(first_since, now()),
  nextval('delivery.position') - case when first_since is null then 0 else 1::int8 << 52 end
from ${NEW.unnest} as new (${NEW.names})
on conflict (occurred_at, event_hash, subscription) do nothing`;

const INSERT_RETURNING = `
with delivery as (${INSERT} returning *)
select ${GATE_COLUMNS} from delivery left join lateral (${selectRules("delivery.subscription")}) as rules on true
order by position`;

/** A delivery that was just created. */
export interface CreatedDelivery {
  /** Its subscription's key, and the revision at that moment. */
  readonly key: number;
  readonly revision: number;
  readonly delivery: DueDelivery;
}

/** Queues a delivery for each event and recipient that has none, in the order given. */
export async function createDeliveries(tx: Tx, matches: Iterable<Match>): Promise<void> {
  await deferDeliveries(tx, matches, 0);
  await tx.flush();
}

/**
 * Like {@link createDeliveries}, but defers its last statement, which is usually the only one. Once that has run, the returned
 * function gives the deliveries that a scheduler can send without reading their queues. It gives none if there are more than
 * `maxReturned`, or if any existed already.
 */
export async function deferDeliveries(
  tx: Tx,
  matches: Iterable<Match>,
  maxReturned: number,
): Promise<() => readonly CreatedDelivery[]> {
  let total = 0;
  let rows: Row[] = [];
  for (const { recipients, ...event } of matches) {
    if (recipients.length === 0) continue;
    const hash = eventHash(event.stored.event);
    for (const recipient of recipients) rows.push({ ...event, hash, recipient });
    total += recipients.length;
    if (rows.length < ROWS_PER_STATEMENT) continue;
    await tx.pipeline([inserting(rows, false)]);
    rows = [];
  }
  if (rows.length === 0) return () => [];
  const isReturning = total <= maxReturned && rows.some(({ recipient }) => isPush(recipient.destination));
  const inserted = tx.defer<GateRow>(inserting(rows, isReturning));
  return () => (inserted().rows.length === total ? toCreated(rows, inserted().rows) : []);
}

/**
 * If `admit` holds back or ends one delivery, all of that subscription's are left out. The scheduler then
 * reads its queue, and so meets that delivery too.
 */
function toCreated(rows: readonly Row[], inserted: readonly GateRow[]): readonly CreatedDelivery[] {
  const created: CreatedDelivery[] = [];
  const stopped = new Set<number>();
  for (const [index, row] of inserted.entries()) {
    const {
      stored,
      recipient: { key },
    } = rows[index]!;
    const admission = admit(row, stored);
    if (admission.verdict !== "attempt" || row.revision === null) stopped.add(key);
    else created.push({ key, revision: row.revision, delivery: admission.delivery });
  }
  return created.filter(({ key }) => !stopped.has(key));
}

function coalesceKeyOf({ stored, recipient: { destination } }: Row): string | undefined {
  return destination.kind === "pull" && destination.coalesce ? coalesceKey(stored.event) : undefined;
}

function groupKeyOf({ stored, recipient }: Row): bigint | undefined {
  const field = fairByOf(recipient);
  return field === undefined ? undefined : groupKey(groupOf(stored, field));
}

function ageStartOf({ stored, storedAt }: Row): bigint {
  const storeTime = storedAt === undefined ? Date.now() : Number(storedAt / 1_000n);
  return BigInt(plausibleTime(stored.ageFrom ?? stored.acceptTime, storeTime)) * 1_000n;
}

function delayEndOf(row: Row): bigint | undefined {
  const { delayMs } = row.recipient;
  return delayMs ? ageStartOf(row) + BigInt(delayMs) * 1_000n : undefined;
}

function inserting(rows: readonly Row[], isReturning: boolean): Statement {
  return {
    name: isReturning ? "deliveries.create-returning" : "deliveries.create",
    text: isReturning ? INSERT_RETURNING : INSERT,
    values: NEW.values(rows),
  };
}
