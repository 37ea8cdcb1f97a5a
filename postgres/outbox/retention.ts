import { type FullKey } from "#core/store/writer.ts";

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

/** Deletes the published entries of these events, and returns how many. */
export function deletePublishedEntries(db: OutboxDatabase, keys: readonly FullKey[]): Promise<number> {
  const times = keys.map(({ occurredAt }) => occurredAt);
  return db.transaction(async (tx) => {
    const { rowCount } = await tx.query({
      text: `
        delete from weir.published using unnest($1::timestamptz[], $2::text[], $3::text[]) as erased (time, source, id)
        where id_hash = any (array(select hashtext(one collate "C") from unnest($3::text[]) as one))
          and (occurred_at, published.source, published.id) = (erased.time, erased.source, erased.id)`,
      values: [
        encodeArray("timestamptz", times),
        keys.map(({ source }) => source),
        keys.map(({ eventId }) => eventId),
      ],
    });
    return rowCount ?? 0;
  });
}
