import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { expect, inject } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { EVENT_COLUMNS } from "#postgres/outbox/columns.ts";

/** An application's database with an outbox. None of its roles is a superuser. */
export interface Application extends AsyncDisposable {
  /** Owns the database and has installed the outbox. */
  readonly owner: pg.Pool;
  readonly ownerUrl: string;
  /** Has exactly the application's grants from docs/guides/outbox.md. */
  readonly app: pg.Pool;
  readonly appRole: string;
  readonly appUrl: string;
  /** Has exactly the relay's grants from docs/guides/outbox.md. */
  readonly relayUrl: string;
  /** May create tables, and has no grants on the outbox. */
  readonly other: pg.Pool;
  readonly otherRole: string;
  readonly otherUrl: string;
  readonly ownerRole: string;
  /** The superuser, connected to this database. */
  readonly superuser: pg.Pool;
  readonly superuserUrl: string;
  /** The grant statements that were run. */
  readonly grants: readonly string[];
  /** The number of entries in one of the outbox's tables. */
  count(table: "outbox" | "published" | "poisoned"): Promise<number>;
  /** Removes the pending entries, and returns them in order. */
  takeEntries(): Promise<Entry[]>;
}

/** An entry with a JSON payload. */
export interface Entry {
  readonly type: string;
  readonly subject: string;
  readonly data: Record<"old" | "new", Record<string, unknown> | null>;
  readonly extensions: Readonly<Record<string, string>>;
  readonly micros: string;
}

const TAKE_ENTRIES = `with taken as (delete from weir.outbox returning *)
  select type, subject, convert_from(data, 'UTF8')::jsonb as data, extensions, extract(epoch from occurred_at) as micros
  from taken order by seq`;

const DOCUMENTED_GRANTS = readFileSync(
  join(import.meta.dirname, "../../../docs/guides/outbox.md"),
  "utf8",
).match(/^grant [^;]+;/gm)!;

/** Creates the database and its roles, which are dropped on disposal. `admin` is a superuser URL. */
export async function createApplication(
  admin: string = inject("databaseUrl"),
  installSql: string = OUTBOX_INSTALL_SQL,
): Promise<Application> {
  await using stack = new AsyncDisposableStack();
  const connect = (connectionString: string): pg.Pool =>
    stack.adopt(
      new pg.Pool({ connectionString }).on("error", () => {}),
      (pool) => pool.end(),
    );
  const superuser = connect(admin);
  const name = `shop_${randomBytes(6).toString("hex")}`;
  const urlOf = (role: string): string =>
    Object.assign(new URL(admin), { username: `${name}_${role}`, password: name, pathname: `/${name}` }).href;
  for (const role of ["owner", "app", "relay", "other"]) {
    await superuser.query(`create role ${name}_${role} login password '${name}'`);
    stack.defer(async () => void (await superuser.query(`drop role ${name}_${role}`)));
  }
  await superuser.query(`create database ${name} owner ${name}_owner`);
  stack.defer(async () => void (await superuser.query(`drop database ${name} with (force)`)));

  const owner = connect(urlOf("owner"));
  await owner.query(installSql);
  const grants = DOCUMENTED_GRANTS.map((grant) => grant.replaceAll(/\bshop_(app|relay)\b/g, `${name}_$1`));
  await owner.query(grants.join("\n"));
  const app = connect(urlOf("app"));
  await owner.query(`grant create on schema public to ${name}_other`);
  const other = connect(urlOf("other"));
  const superuserUrl = Object.assign(new URL(admin), { pathname: `/${name}` }).href;
  const superuserHere = connect(superuserUrl);
  const owned = stack.move();
  return {
    owner,
    ownerUrl: urlOf("owner"),
    app,
    appRole: `${name}_app`,
    appUrl: urlOf("app"),
    relayUrl: urlOf("relay"),
    other,
    otherRole: `${name}_other`,
    otherUrl: urlOf("other"),
    ownerRole: `${name}_owner`,
    superuser: superuserHere,
    superuserUrl,
    grants,
    takeEntries: async () => (await owner.query(TAKE_ENTRIES)).rows,
    count: async (table) => (await owner.query(`select count(*)::int from weir.${table}`)).rows[0].count,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** The parts of an event that tests choose. */
export interface Sketch {
  readonly id: string;
  readonly subject?: string;
  readonly source?: string;
  readonly extensions?: unknown;
  readonly time?: string;
}

/** The extensions with which an invalid event is recorded as a watched table's would be, instead of being rejected. */
export const AS_WATCHED: object = { sequence: { next: true } };

/** Records an event, and returns its name. */
export async function record(client: pg.Pool | pg.ClientBase, event: Sketch): Promise<string> {
  const { id, subject, source = "/shop", extensions, time } = event;
  const { rows } = await client.query<{ name: string }>(
    "select weir.record_event('order.placed', $1, '{}', $2, $3, $4, $5) as name",
    [source, subject, id, JSON.stringify(extensions), time],
  );
  return rows[0]!.name;
}

/** Opens a transaction. Disposing of it closes its connection, which rolls back unless it was committed. */
export async function begin(pool: pg.Pool): Promise<pg.PoolClient & Disposable> {
  const client = await pool.connect();
  await client.query("begin");
  return Object.assign(client, { [Symbol.dispose]: () => client.release(true) });
}

/** Runs SQL, and returns the messages of its notices and warnings. */
export async function noticesOf(pool: pg.Pool, sql: string, values?: unknown[]): Promise<string[]> {
  const client = await pool.connect();
  const messages: string[] = [];
  const listen = ({ message }: { message?: string | undefined }): void => void messages.push(message ?? "");
  try {
    await client.on("notice", listen).query(sql, values);
    return messages;
  } finally {
    client.off("notice", listen).release();
  }
}

/** Resolves once a session of this database is pausing between two attempts to take a lock. */
export async function untilRetryingLock({ superuser }: Application): Promise<void> {
  const pausing =
    "select from pg_stat_activity where datname = current_database() and wait_event = 'PgSleep'";
  await expect.poll(async () => (await superuser.query(pausing)).rowCount).toBeGreaterThan(0);
}

/** Marks every pending entry as published at this position, without sending it to the log. */
export async function markAsPublished(
  owner: pg.Pool | pg.ClientBase,
  { topic, partition, offset }: { topic: string; partition: number; offset: number },
  ago = "0s",
): Promise<void> {
  await owner.query(
    `with moved as (delete from weir.outbox returning *)
    insert into weir.published (seq, ${EVENT_COLUMNS}, failures, published_at, kafka_topic, kafka_partition, kafka_offset)
    select seq, ${EVENT_COLUMNS}, 0, now() - $1::interval, $2, $3, $4 from moved`,
    [ago, topic, partition, offset],
  );
}

/** Creates an outbox whose only entry is poisoned. */
export async function poisonedOutbox(): Promise<Application> {
  const shop = await createApplication();
  await record(shop.app, { id: "1" });
  // The last column is retry_at in one table and poisoned_at in the other.
  await shop.owner.query("update weir.outbox set retry_at = now()");
  await shop.owner.query(
    "with moved as (delete from weir.outbox returning *) insert into weir.poisoned select * from moved",
  );
  return shop;
}
