import type pg from "pg";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { BUCKETS } from "#core/outbox/tables-sql.ts";

import { type Platform } from "../../test/faults/platform.ts";
import { openPool, queryOnce } from "../../test/support/postgres/query.ts";
import { createEvents } from "../persist/events.ts";

const [sample] = createEvents(0, 1);

/** The JSON payload of every event. */
export const PAYLOAD: string = Buffer.from(sample!.event.data!.bytes).toString();

/** A database on the application's PostgreSQL that has an outbox. */
export interface Application extends AsyncDisposable {
  readonly url: string;
  readonly pool: pg.Pool;
}

/** Creates a database with an outbox that the platform's worker does not relay. */
export async function createApplication(
  platform: Platform,
  name: string,
  connections = 2,
): Promise<Application> {
  await queryOnce(platform.applicationUrl, `create database ${name}`);
  const url = Object.assign(new URL(platform.applicationUrl), { pathname: `/${name}` }).href;
  await queryOnce(url, OUTBOX_INSTALL_SQL);
  const pool = openPool(url, connections);
  return { url, pool, [Symbol.asyncDispose]: () => pool.end() };
}

const COLUMNS =
  "seq, key_hash, bucket, id_hash, recorded_at, occurred_at, id, source, type, subject, datacontenttype, data, size";
/** Values for COLUMNS in $2 rows, with the payload $1. */
const ENTRIES = `nextval('weir.outbox_seq'), n % 5000, n % ${BUCKETS}, hashtext(n::text), now(), now(), gen_random_uuid(),
  '/shop', 'order.placed', 'customers/' || n % 5000, 'application/json', $1::bytea, length($1::bytea)
  from generate_series(1, $2::int) as n`;

/** Adds published entries that are within their retention period. */
export async function addPublished(pool: pg.Pool, count: number): Promise<void> {
  await pool.query(
    `insert into weir.published (failures, published_at, kafka_topic, kafka_partition, kafka_offset, ${COLUMNS})
    select 0, now(), 'bench', 0, n, ${ENTRIES}`,
    [Buffer.from(PAYLOAD), count],
  );
  await pool.query("vacuum analyze weir.published");
}

/**
 * Leaves the outbox as a long transaction would: with `deadRows` relayed entries that vacuum cannot remove. Disposing of
 * the result ends that transaction.
 */
export async function holdBackVacuum(url: string, deadRows: number): Promise<AsyncDisposable> {
  await using stack = new AsyncDisposableStack();
  const pool = stack.use(openPool(url, 2));
  const connect = async (): Promise<pg.PoolClient> =>
    stack.adopt(await pool.connect(), (each) => each.release(true));
  const [reader, writer] = [await connect(), await connect()];
  await reader.query("begin isolation level repeatable read; select 1");
  // In one transaction, so that no relay sees the entries.
  await writer.query("begin");
  await writer.query(`insert into weir.outbox (${COLUMNS}) select ${ENTRIES}`, [
    Buffer.from(PAYLOAD),
    deadRows,
  ]);
  await writer.query("delete from weir.outbox; commit");
  // Autovacuum would have set the hint bits during the hour.
  await writer.query("vacuum analyze weir.outbox");
  return stack.move();
}
