import { type EventIdentity } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { IDEMPOTENCY_KEY_EXTENSION } from "#core/idempotency-key.ts";
import { type FullKey } from "#core/store/writer.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type HashedKey, keyHashSql } from "../schema/key-hash.ts";
import { type OutboxDatabase } from "./database.ts";

/** The most published entries that one transaction deletes. */
export const RETENTION_BATCH = 1_000;

/**
 * Deletes one batch of the entries that were published more than `retentionMs` ago, and returns how many. Deletes
 * nothing while another relay is doing the same.
 */
export function deleteExpiredEntries(db: OutboxDatabase, retentionMs: number): Promise<number> {
  return db.transaction(async (tx) => {
    const { rowCount } = await tx.query({
      text: `
        delete from weir.published where ctid = any (array(
          select ctid from weir.published
          where (select pg_try_advisory_xact_lock('weir.published'::regclass::oid::integer, 0))
            and published_at < now() - $1::float8 * interval '1 millisecond'
          order by published_at limit ${RETENTION_BATCH}))`,
      values: [retentionMs],
    });
    return rowCount ?? 0;
  });
}

const KEY = `nullif(extensions ->> '${IDEMPOTENCY_KEY_EXTENSION}', '')`;
const TENANT = `coalesce(extensions ->> '${TENANT_EXTENSION}', '')`;
const HASH = keyHashSql("published.source", `extensions ->> '${TENANT_EXTENSION}'`, KEY);

// No index has the keys, so the table is read only if an erased event has one. If Weir knows that the key belongs to that event,
// every entry with it is a repeat. A restore can have lost that knowledge, and then the key comes from the erased entry. An
// earlier entry with other data is then no repeat: it is the event with which the erased one was in conflict.
const DELETE_ERASED = `
  with erased as (
    delete from weir.published using unnest($1::timestamptz[], $2::text[], $3::text[]) as given (time, source, id)
    where id_hash = any (array(select hashtext(one collate "C") from unnest($3::text[]) as one))
      and (occurred_at, published.source, published.id) = (given.time, given.source, given.id)
    returning seq, published.source, ${TENANT} as tenant, sha256(data) as digest,
      case when ${HASH} <> all ($5::text[]) then ${KEY} end as key
  ), of_known_keys as (
    delete from weir.published using unnest($4::text[], $5) as known (source, hash)
    where cardinality($5) > 0 and ${KEY} is not null and published.source = any ($4) and seq not in (select seq from erased)
      and (published.source, ${HASH}) = (known.source, known.hash)
    returning 1
  ), repeats as (
    delete from weir.published using erased
    where exists (select from erased where key is not null) and published.seq not in (select seq from erased)
      and (published.source, ${TENANT}, ${KEY}) = (erased.source, erased.tenant, erased.key)
      and (published.seq > erased.seq or sha256(data) is not distinct from erased.digest)
    returning 1
  )
  select ((select count(*) from erased) + (select count(*) from of_known_keys) + (select count(*) from repeats))::int as count`;

/**
 * Deletes the published entries of these events and their repeats by idempotency key, and returns how many.
 *
 * @param hashedKeys those that belong to the events. Without them, only the repeats of an event that has an entry are found.
 */
export function deletePublishedEntries(
  db: OutboxDatabase,
  keys: readonly FullKey[],
  hashedKeys: readonly HashedKey[] = [],
): Promise<number> {
  const times = keys.map(({ occurredAt }) => occurredAt);
  return db.transaction(async (tx) => {
    // A nested loop could read the table once for each key.
    await tx.query({ text: "set local enable_nestloop = off; set local jit = off" });
    const { rows } = await tx.query<{ count: number }>({
      text: DELETE_ERASED,
      values: [
        encodeArray("timestamptz", times),
        keys.map(({ source }) => source),
        keys.map(({ eventId }) => eventId),
        hashedKeys.map(({ source }) => source),
        hashedKeys.map(({ hash }) => hash),
      ],
    });
    return rows[0]!.count;
  });
}

const DELETE_RECORDS = `
  delete from weir.published
  where id_hash = any (array(select hashtext(one collate "C") from unnest($2::text[]) as one))
    and (source, id, kafka_topic, kafka_partition, kafka_offset)
      in (select * from unnest($1::text[], $2, $3::text[], $4::int4[], $5::int8[]))`;

/** Deletes the entries that were published as these records, and returns how many. Other entries of the same event stay. */
export async function deleteEntriesOfRecords(
  db: OutboxDatabase,
  records: readonly (EventIdentity & LogPosition)[],
): Promise<number> {
  const fields = ["source", "id", "topic", "partition", "offset"] as const;
  const values = fields.map((field) => records.map((record) => String(record[field])));
  return (await db.transaction((tx) => tx.query({ text: DELETE_RECORDS, values }))).rowCount ?? 0;
}
