import pg from "pg";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";

import { createInbox, type Inbox } from "../../sdk/outbox.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { isSkipped, leftoversIn, startPgBouncer } from "../support/postgres/pgbouncer.ts";

// On a pg pool, the inbox prepares its marking statement from a connection's second transaction on, and sends it with BEGIN.

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
    create table invoices (id text); grant select, insert on invoices to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from invoices; delete from weir.handled"));

function setUp(options: object = {}): { pool: pg.Pool; inbox: Inbox<pg.PoolClient> } {
  const pool = new pg.Pool({
    connectionString: shop.appUrl,
    max: 1,
    connectionTimeoutMillis: 60_000,
    ...options,
  });
  onTestFinished(() => pool.end());
  return { pool, inbox: createInbox(pool, { name: "billing" }) };
}

/** Handles events in one transaction, which writes an invoice for each new event, and then calls `after`. */
function bill(
  inbox: Inbox<pg.PoolClient>,
  ids: string[],
  after = (_tx: pg.PoolClient): unknown => undefined,
) {
  const events = ids.map((id) => ({ source: "/shop", id, time: undefined, extensions: {} }));
  const call = { events, options: {}, signal: new AbortController().signal, maxLeaseMs: 60_000 };
  return inbox.run(call, async ({ tx, positions }) => {
    for (const position of positions) await tx.query("insert into invoices values ($1)", [ids[position]]);
    await after(tx);
  });
}

/** Handles events singly and in batches, with duplicates and failures, and expects one invoice for each. */
async function expectExactlyOnce(inbox: Inbox<pg.PoolClient>, after?: (tx: pg.PoolClient) => unknown) {
  const fail = () => Promise.reject(new Error("declined"));
  for (const ids of [["a"], ["b"], ["c", "it's $1 ü"], ["d"], ["d", "e"]]) {
    await expect(bill(inbox, ids, fail)).rejects.toThrow("declined");
    await bill(inbox, ids, after);
    await bill(inbox, ids, after);
  }
  const { rows } = await shop.owner.query("select id from invoices order by id");
  expect(rows.map(({ id }) => id)).toEqual(["a", "b", "c", "d", "e", "it's $1 ü"]);
}

// This also fails if pg no longer has the parts that the inbox uses to send two statements at once.
it.each([{}, { pipeline: true }, { query_timeout: 60_000 }])(
  "a connection that has been used needs three round trips besides the handler's, and no planning, with %j",
  async (options) => {
    const { pool, inbox } = setUp(options);
    await expectExactlyOnce(inbox);
    const client = await pool.connect();
    const query = vi.spyOn(client, "query");
    client.release();
    await bill(inbox, ["f"]);
    expect(query).toHaveBeenCalledTimes(4);
    const { rows } = await pool.query("select generic_plans > 0 as reused from pg_prepared_statements");
    expect(rows).toContainEqual({ reused: true });
  },
);

it.each<[string, (pool: pg.Pool) => unknown, ((tx: pg.PoolClient) => unknown)?]>([
  ["the application runs DISCARD ALL", (pool) => pool.query("discard all")],
  ["the application runs DEALLOCATE ALL", (pool) => pool.query("deallocate all")],
  ["every handler runs DEALLOCATE ALL", () => {}, (tx) => tx.query("deallocate all")],
])("no call fails if %s", async (_, between, inHandler) => {
  const { pool, inbox } = setUp();
  for (const id of ["x", "y", "z"]) await bill(inbox, [id]);
  await shop.owner.query("delete from invoices");
  await between(pool);
  await expectExactlyOnce(inbox, inHandler);
});

type Query = (query: string & { text?: string }, values?: unknown) => unknown;
it.each<[string, (query: Query) => Query]>([
  ["expects a string", (query) => (text, values) => query(text.trim(), values)],
  ["passes on only the text", (query) => (given, values) => query(given.text ?? given, values)],
  [
    "copies the query",
    (query) => (given, values) => query(given.text ? Object.assign({}, given) : given, values),
  ],
  ["is async", (query) => async (given, values) => await query(given, values)],
])("a wrapper of the client's query method that %s does no harm", async (_, wrap) => {
  const { pool, inbox } = setUp();
  pool.on("connect", (client) => Object.assign(client, { query: wrap(client.query.bind(client) as Query) }));
  await expectExactlyOnce(inbox);
});

it("a mark that fails leaves the connection usable", async () => {
  const { inbox } = setUp();
  await bill(inbox, ["x"]);
  await shop.owner.query(
    `delete from invoices; revoke execute on function weir.mark_handled from ${shop.appRole}`,
  );
  await expect(bill(inbox, ["a"])).rejects.toMatchObject({ reason: "DATABASE_ERROR" });
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole}`);
  await expectExactlyOnce(inbox);
});

it("a query that comes while the inbox checks the transaction rolls all of the work back", async () => {
  const { pool, inbox } = setUp();
  await bill(inbox, ["x"]);
  const client = await pool.connect();
  client.release();
  const query = client.query.bind(client) as Query;
  const leaveWorkBehind = (tx: pg.PoolClient): void =>
    void vi.spyOn(client, "query").mockImplementationOnce(((text: string, values: unknown) => {
      queueMicrotask(() => void tx.query("insert into invoices values ('late')").catch(() => {}));
      return query(text, values);
    }) as never);
  await expect(bill(inbox, ["a"], leaveWorkBehind)).rejects.toMatchObject({ reason: "TRANSACTION_ENDED" });
  expect((await shop.owner.query("select id from invoices")).rows).toEqual([{ id: "x" }]);
});

it.skipIf(isSkipped)(
  "behind PgBouncer, it leaves nothing prepared in a backend",
  { tags: "slow" },
  async () => {
    await using bouncer = await startPgBouncer(shop.appUrl, {
      pool_mode: "transaction",
      default_pool_size: 1,
    });
    await expectExactlyOnce(setUp({ connectionString: bouncer.url }).inbox);
    expect(await leftoversIn(bouncer.url)).toEqual([]);
  },
);
