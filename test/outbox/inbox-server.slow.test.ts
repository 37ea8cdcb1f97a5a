import { chownSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { postgresOwner } from "../../dev/database/owner.ts";
import { createInbox, markHandled } from "../../sdk/outbox.ts";
import { within } from "../../sdk/waits.ts";
import { createCertificate } from "../support/certificate.ts";
import {
  createServiceFolder,
  type LocalPostgres,
  NOT_DURABLE,
  startLocalPostgres,
} from "../support/local-services.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";
import { connectLibrary, LIBRARY_NAMES } from "../support/outbox/inbox-libraries.ts";
import { runInbox } from "../support/outbox/run-inbox.ts";
import { startLossyLink } from "../support/postgres/lossy-link.ts";
import { queryOnce } from "../support/postgres/owned-database.ts";

// The inbox on a server of its own, which commits asynchronously, crashes, and has TLS.

const name = "billing";
/** Like the function of Weir 0.10.0, it leaves `synchronous_commit` alone. */
const OLD_MARK_HANDLED = `
  create or replace function weir.mark_handled(consumer text, source text, id text, occurred_at timestamptz)
  returns boolean language plpgsql as $$ begin
    insert into weir.handled values (sha256(convert_to(id, 'UTF8')), consumer, source, id, occurred_at, now()) on conflict do nothing;
    return found;
  end $$`;

const stack = new AsyncDisposableStack();
const { certificate, key } = createCertificate();
let postgres: LocalPostgres;
let shop: Application;

beforeAll(async () => {
  const { folder } = stack.adopt(createServiceFolder("weir-inbox-"), ({ remove }) => remove());
  const owner = postgresOwner();
  const [ssl_cert_file, ssl_key_file] = [join(folder, "certificate.pem"), join(folder, "key.pem")];
  writeFileSync(ssl_cert_file, certificate, { mode: 0o644 });
  writeFileSync(ssl_key_file, key, { mode: 0o600 });
  if (owner !== undefined) chownSync(ssl_key_file, owner.uid, owner.gid);
  // A kill loses what PostgreSQL has not written, which here is up to ten seconds of commits. It needs no fsync.
  const lazy = { ...NOT_DURABLE, synchronous_commit: "off", wal_writer_delay: "10s" };
  postgres = await startLocalPostgres(folder, { ...lazy, ssl: "on", ssl_cert_file, ssl_key_file });
  stack.defer(postgres.stop);
  shop = stack.use(await createApplication(postgres.urlOf("postgres")));
  await shop.owner.query(`${OLD_MARK_HANDLED}; create table work (source text, id text)`);
  await shop.superuser.query("checkpoint");
});
afterAll(() => stack.disposeAsync());

/** One durable commit also saves all earlier ones, so each test needs a crash of its own. */
async function rowsAfterCrash(id: string): Promise<unknown[]> {
  await postgres.kill();
  await postgres.start();
  return queryOnce(shop.ownerUrl, `select id from work where id = ${pg.escapeLiteral(id)}`);
}

describe("a crash loses no work that could be acknowledged", () => {
  test.each(LIBRARY_NAMES)("with %s", async (id) => {
    const library = await connectLibrary(id, shop.ownerUrl);
    await runInbox(library.createInbox(name), (tx) => library.prepareInsert(tx)({ source: "/shop", id }));
    await library.close();
    expect(await rowsAfterCrash(id)).toHaveLength(1);
  });

  test("if the handler turns synchronous_commit off", async () => {
    await runInbox(createInbox(shop.owner, { name }), (tx) =>
      tx.query("set local synchronous_commit = off; insert into work (id) values ('off')"),
    );
    expect(await rowsAfterCrash("off")).toHaveLength(1);
  });

  test("with markHandled in the application's own transaction", async () => {
    {
      using tx = await begin(shop.owner);
      await markHandled(tx, name, { source: "/shop", id: "own", extensions: {} });
      await tx.query("insert into work (id) values ('own'); commit");
    }
    expect(await rowsAfterCrash("own")).toHaveLength(1);
  });
});

test("a crash from which PostgreSQL recovers by itself is not the handler's fault", async () => {
  using bystander = await begin(shop.owner);
  bystander.on("error", () => {});
  const { rows } = await bystander.query("select pg_backend_pid() as pid");
  const running = runInbox(createInbox(shop.owner, { name }), async (tx) => {
    process.kill(rows[0].pid, "SIGKILL");
    await tx.query("select pg_sleep(30)").catch(() => {});
    await vi.waitFor(() => queryOnce(shop.ownerUrl, "select"), { timeout: 30_000 });
  });
  await expect(running).rejects.toMatchObject({ reason: "DATABASE_ERROR" });
});

describe("after idle_session_timeout has closed connections that the pool still offers", () => {
  test.each(LIBRARY_NAMES)("%s uses another connection", async (id) => {
    const library = await connectLibrary(id, shop.ownerUrl);
    const inbox = library.createInbox(name);
    const setTimeoutIn = (tx: object) => library.query(tx, "set idle_session_timeout = '100ms'");
    await Promise.all([1, 2, 3].map(() => runInbox(inbox, setTimeoutIn)));
    // While the event loop is blocked, the pool cannot notice that its connections close.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
    const handler = vi.fn<() => void>();
    // Drizzle's own transaction keeps a connection on which BEGIN has failed, so its pool never ends.
    await runInbox(inbox, handler).finally(() => within(1_000, library.close()));
    expect(handler).toHaveBeenCalledOnce();
    expect(library.pool?.totalCount ?? 0).toBeLessThanOrEqual(id === "a function of Drizzle" ? 1 : 0);
  });

  const TIME_OUT = "do $$ begin raise sqlstate '57P05'; end $$";

  test("the inbox gives up if every connection fails", async () => {
    const transact = vi.fn<() => Promise<unknown>>(() => shop.owner.query(TIME_OUT));
    const running = runInbox(createInbox(transact, { name }), () => {});
    await expect(running).rejects.toMatchObject({ reason: "DATABASE_ERROR", cause: { code: "57P05" } });
    expect(transact).toHaveBeenCalledTimes(4);
  });

  test("a handler that gets the same error from elsewhere is not called again", async () => {
    const handler = vi.fn<() => Promise<unknown>>(() => shop.owner.query(TIME_OUT));
    const running = runInbox(createInbox(shop.owner, { name }), handler);
    await expect(running).rejects.toMatchObject({ code: "57P05" });
    expect(handler).toHaveBeenCalledOnce();
  });
});

test.each([
  ["off", "on"],
  ["local", "local"],
  ["remote_apply", "remote_apply"],
])("synchronous_commit = %s is %s in the inbox's transaction, and only there", async (level, inside) => {
  const pool = new pg.Pool({
    connectionString: shop.ownerUrl,
    max: 1,
    connectionTimeoutMillis: 10_000,
    options: `-c synchronous_commit=${level}`,
  });
  const levels: unknown[] = [];
  const read = async (client: pg.Pool | pg.PoolClient) =>
    levels.push((await client.query("show synchronous_commit")).rows[0].synchronous_commit);
  await runInbox(createInbox(pool, { name }), read);
  await read(pool);
  await pool.end();
  expect(levels).toEqual([inside, level]);
});

/** Runs two handlers that both need another connection from a pool of three, of which the application holds one. */
async function runIntoDeadlock(pool: pg.Pool): Promise<string[]> {
  const inbox = createInbox(pool, { name });
  const held = await pool.connect();
  const results = await Promise.allSettled(
    [1, 2].map(() => runInbox(inbox, () => sleep(1_000).then(() => pool.query("select 1")))),
  );
  held.release();
  await vi.waitUntil(() => pool.totalCount <= 3, { timeout: 30_000 });
  await pool.end();
  return results
    .map((result) => (result.status === "fulfilled" ? "committed" : String(result.reason.reason)))
    .toSorted();
}

test.concurrent("a distant database with TLS gives the extra connection in time", async ({ expect }) => {
  using link = await startLossyLink(shop.ownerUrl);
  link.roundTripMs = 150;
  const options = {
    connectionString: link.url,
    ssl: { ca: certificate },
    max: 3,
    connectionTimeoutMillis: 10_000,
  };
  expect(await runIntoDeadlock(new pg.Pool(options))).toEqual(["committed", "committed"]);
});

test.concurrent("a pool that cannot exceed its size gets a rollback instead", async ({ expect }) => {
  const pool = new pg.Pool({ connectionString: shop.ownerUrl, max: 3, connectionTimeoutMillis: 10_000 });
  Object.freeze(pool.options);
  expect(await runIntoDeadlock(pool)).toEqual(["CONNECTION_TIMEOUT", "committed"]);
});
