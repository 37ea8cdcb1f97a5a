import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Subscription } from "#core/subscriptions/subscription.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { coalesceKey, eventHash, orderKey } from "./keys.ts";

/** What creating a delivery needs to know of its subscription. */
export type Recipient = Pick<Subscription, "key" | "ordered" | "destination">;

/** An event and the subscriptions that it matches. */
export interface Match {
  readonly stored: StoredEvent;
  /** When the event was stored, in microseconds since 1970. Default: in this transaction. */
  readonly storedAt?: bigint;
  readonly recipients: readonly Recipient[];
}

interface Row extends Omit<Match, "recipients"> {
  readonly hash: string;
  readonly recipient: Recipient;
}

const ROWS_PER_STATEMENT = 5_000;

// unnest keeps the order of the arrays, so positions follow the order of the events.
const INSERT = `
insert into delivery.delivery
  (subscription, source, event_id, occurred_at, stored_at, event_hash, order_key, coalesce_key, data_size)
select subscription, source, event_id, occurred_at, coalesce(stored_at, now()), event_hash::uuid, order_key, coalesce_key::uuid,
  data_size
from unnest($1::int4[], $2::text[], $3::text[], $4::timestamptz[], $5::timestamptz[], $6::text[], $7::int8[], $8::text[], $9::int4[])
  as new (subscription, source, event_id, occurred_at, stored_at, event_hash, order_key, coalesce_key, data_size)
on conflict (occurred_at, event_hash, subscription) do nothing`;

/** Queues a delivery for each event and recipient that has none, in the order given. Returns how many it created. */
export async function createDeliveries(tx: Tx, matches: Iterable<Match>): Promise<number> {
  let created = 0;
  let rows: Row[] = [];
  for (const { recipients, ...event } of matches) {
    if (recipients.length === 0) continue;
    const hash = eventHash(event.stored.event);
    for (const recipient of recipients) rows.push({ ...event, hash, recipient });
    if (rows.length < ROWS_PER_STATEMENT) continue;
    created += await insert(tx, rows);
    rows = [];
  }
  return rows.length === 0 ? created : created + (await insert(tx, rows));
}

async function insert(tx: Tx, rows: readonly Row[]): Promise<number> {
  const column = <T>(valueOf: (row: Row) => T): T[] => rows.map(valueOf);
  const coalesces = ({ destination }: Recipient): boolean =>
    destination.kind === "pull" && destination.coalesce;
  const keys = column(({ recipient }) => recipient.key);
  const sources = column(({ stored }) => stored.event.source);
  const ids = column(({ stored }) => stored.event.id);
  const times = column(({ stored }) => occurredAt(stored));
  const storedTimes = column(({ storedAt }) => storedAt);
  const hashes = column(({ hash }) => hash);
  const sizes = column(({ stored }) => stored.event.data?.bytes.byteLength ?? 0);
  const orderKeys = column(({ stored, recipient }) =>
    recipient.ordered ? orderKey(stored.event) : undefined,
  );
  const coalesceKeys = column(({ stored, recipient }) =>
    coalesces(recipient) ? coalesceKey(stored.event) : undefined,
  );
  const { rowCount } = await tx.query({
    name: "deliveries.create",
    text: INSERT,
    values: [
      encodeArray("int4", keys),
      encodeArray("text", sources),
      encodeArray("text", ids),
      encodeArray("timestamptz", times),
      encodeArray("timestamptz", storedTimes),
      encodeArray("text", hashes),
      encodeArray("int8", orderKeys),
      encodeArray("text", coalesceKeys),
      encodeArray("int4", sizes),
    ],
  });
  return rowCount ?? 0;
}
