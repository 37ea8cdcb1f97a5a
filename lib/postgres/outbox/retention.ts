import { IDEMPOTENCY_KEY_EXTENSION } from "#core/idempotency-key.ts";
import { type FullKey } from "#core/store/writer.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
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

// No index has the keys, so the table is read only if an erased entry has one. An earlier entry with other data is not a
// repeat: it is the event with which the erased one was in conflict.
const DELETE_ERASED = `
  with erased as (
    delete from weir.published using unnest($1::timestamptz[], $2::text[], $3::text[]) as given (time, source, id)
    where id_hash = any (array(select hashtext(one collate "C") from unnest($3::text[]) as one))
      and (occurred_at, published.source, published.id) = (given.time, given.source, given.id)
    returning seq, published.source, ${TENANT} as tenant, ${KEY} as key, sha256(data) as digest
  ), repeats as (
    delete from weir.published using erased
    where exists (select from erased where key is not null) and published.seq not in (select seq from erased)
      and (published.source, ${TENANT}, ${KEY}) = (erased.source, erased.tenant, erased.key)
      and (published.seq > erased.seq or sha256(data) is not distinct from erased.digest)
    returning 1
  )
  select ((select count(*) from erased) + (select count(*) from repeats))::int as count`;

/** Deletes the published entries of these events and their repeats by idempotency key, and returns how many. */
export function deletePublishedEntries(db: OutboxDatabase, keys: readonly FullKey[]): Promise<number> {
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
      ],
    });
    return rows[0]!.count;
  });
}
