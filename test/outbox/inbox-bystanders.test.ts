import pg from "pg";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";

import { createPgDriver } from "../../sdk/inbox/adapters/pg.ts";
import { createInbox, createOutbox, markHandled } from "../../sdk/outbox.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";
import { connectLibrary, LIBRARY_NAMES } from "../support/outbox/inbox-libraries.ts";
import { runInbox } from "../support/outbox/run-inbox.ts";

// The inbox and the outbox share the application's pool, and must not harm its other users.

const name = "billing";
/** The settings of PL/pgSQL appear when a session first calls a function. */
const SESSION = `select concat(pg_backend_pid(), md5(string_agg(name || setting, '' order by name))) as session
  from pg_settings where name not like 'plpgsql.%'`;

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query("create table work (source text, id text)");
});
afterAll(() => shop[Symbol.asyncDispose]());

function createPool(max: number): pg.Pool {
  const pool = new pg.Pool({ connectionString: shop.ownerUrl, max, connectionTimeoutMillis: 60_000 });
  onTestFinished(() => pool.end());
  return pool;
}

it.each(LIBRARY_NAMES)(
  "with %s, the next user of a connection finds its session and the library's client as they were",
  async (kind) => {
    const library = await connectLibrary(kind, shop.ownerUrl, { max: 1, namesPool: true });
    onTestFinished(async () => void (await library.close()));
    const noteSession = (id: string): PromiseLike<unknown> =>
      library.query(
        library.client,
        `insert into work select session, '${kind}/${id}' from (${SESSION}) as now`,
      );
    await library.query(library.client, "set statement_timeout = '1h'");
    await noteSession("before");
    const [keys, options] = [Reflect.ownKeys(library.client), { ...library.pool?.options }];

    const inbox = library.createInbox(name);
    await runInbox(inbox, (tx) => library.query(tx, "select 1"));
    await expect(runInbox(inbox, (tx) => library.query(tx, "select 1 / 0"))).rejects.toThrow(/./);

    await noteSession("after");
    const { rows } = await shop.owner.query("select source from work where id like $1", [`${kind}/%`]);
    expect(rows).toEqual([rows[0], rows[0]]);
    expect([Reflect.ownKeys(library.client), { ...library.pool?.options }]).toEqual([keys, options]);
  },
);

it("the outbox and markHandled leave the application's transaction open, and its session as it was", async () => {
  using tx = await begin(createPool(1));
  const before = (await tx.query(SESSION)).rows;
  await createOutbox().record(tx, { source: "/shop", type: "sold" });
  await markHandled(tx, name, { source: "/shop", id: "own", extensions: {} });
  expect(await shop.count("outbox")).toBe(0);
  await tx.query("commit");
  expect([await shop.count("outbox"), (await tx.query(SESSION)).rows]).toEqual([1, before]);
});

it("cancelling a handler's statement spares another user's statement", { tags: "slow" }, async () => {
  const pool = createPool(3);
  using holder = await begin(shop.owner);
  await holder.query("select pg_advisory_xact_lock(1)");
  const WAIT = "select txid_current(), pg_advisory_xact_lock_shared(1)";
  const waiters = async () =>
    (
      await shop.owner.query("select from pg_stat_activity where query = $1 and wait_event = 'advisory'", [
        WAIT,
      ])
    ).rowCount;
  const other = pool.query(WAIT);
  const failing = runInbox(createInbox(pool, { name }), async (tx) => {
    tx.query(WAIT).catch(() => {});
    await expect.poll(waiters).toBe(2);
    throw new Error("no");
  });
  await expect(failing).rejects.toThrow("no");
  await expect.poll(waiters).toBe(1);
  await holder.query("commit");
  expect((await other).rowCount).toBe(1);
});

it("the application's own listeners still hear of a closed connection", async () => {
  const [pool, onError] = [createPool(1), vi.fn<(error: Error) => void>()];
  await runInbox(createInbox(pool.on("error", onError), { name }), () => {});
  const { rows } = await pool.query("select pg_backend_pid() as pid");
  await shop.owner.query("select pg_terminate_backend($1)", [rows[0].pid]);
  await expect.poll(() => onError.mock.calls[0]?.[0]).toMatchObject({ code: "57P01" });
});

// This fails if pg no longer reads `options.max` in each call of `connect`, which is not part of its documented API.
it("a full pool of pg gives one extra connection to a waiting user, and then shrinks without harming a busy one", async () => {
  const pool = createPool(1);
  const extra = createPgDriver(pool).extraConnection!;
  using busy = await begin(pool);
  const waiting = pool.query("select 1");
  const opening = extra.open(10_000);
  expect(pool.options.max).toBe(1);
  expect([await opening, (await waiting).rowCount, pool.totalCount]).toEqual([true, 1, 2]);
  extra.close();
  await expect.poll(() => pool.totalCount).toBe(1);
  expect((await busy.query("commit")).command).toBe("COMMIT");
});
