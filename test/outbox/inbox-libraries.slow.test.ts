import { eq, inArray, sql } from "drizzle-orm";
import { pgTable, text } from "drizzle-orm/pg-core";
import { drizzle } from "drizzle-orm/postgres-js";
import { type Kysely } from "kysely";
import type postgres from "postgres";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";

import { hasSqlState } from "../../sdk/deliveries/describe-error.ts";
import { createInbox, createOutbox, type Inbox, type Transaction } from "../../sdk/outbox.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import {
  connectLibrary,
  type InboxLibrary,
  LIBRARY_NAMES,
  type LibraryName,
  type PrismaTx,
  type Row,
} from "../support/outbox/inbox-libraries.ts";
import { type Untyped } from "./differential/service.ts";
import { LIBRARIES } from "./libraries.ts";
import { type generatePrismaClient } from "../support/outbox/prisma-client.ts";

// The features of single libraries, which the conformance suite in test/sdk/scenarios/ cannot express.

const name = "billing";
const ROW = { source: "/shop", id: "a" };
const ENDED = { reason: "TRANSACTION_ENDED" };
const work = pgTable("work", { source: text(), id: text() });

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
    create table work (source text, id text); grant select, insert on work to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from work; delete from weir.handled; delete from weir.outbox"));

async function connect(kind: LibraryName, max?: number, url = shop.appUrl): Promise<InboxLibrary> {
  const library = await connectLibrary(kind, url, { max });
  onTestFinished(async () => void (await library.close()));
  return library;
}

function run<Tx>(inbox: Inbox<Tx>, handle: (tx: Tx) => unknown, options = {}): Promise<void> {
  const events = [{ source: "/shop", id: "it's $1? order-22021", extensions: {} }];
  const call = { events, options, signal: new AbortController().signal, maxLeaseMs: 60_000 };
  return inbox.run(call, async ({ tx }) => void (await handle(tx)));
}

const rowsOf = async (table: string): Promise<unknown[]> => (await shop.owner.query(`table ${table}`)).rows;

it.each(LIBRARY_NAMES)(
  "with %s, an error's SQLSTATE is its code, and not a part of its text",
  async (kind) => {
    const inbox = (await connect(kind, 2, shop.otherUrl)).createInbox(name);
    const error = await run(inbox, () => {}).catch((thrown: unknown) => thrown);
    expect([hasSqlState(error, "42501"), hasSqlState(error, "22021")]).toEqual([true, false]);
  },
);

it.each(LIBRARY_NAMES)(
  "with %s, a query after the commit is logged, and rejects instead of throwing",
  async (kind) => {
    const [library, logger] = [await connect(kind), { warn() {}, error: vi.fn<() => void>() }];
    let insert!: (row: Row) => PromiseLike<unknown>;
    await run(library.createInbox(name), (tx) => (insert = library.prepareInsert(tx)), { logger });
    expect(await insert(ROW).then(undefined, (error: Error) => error.cause ?? error)).toMatchObject(ENDED);
    expect([logger.error.mock.calls.length, await rowsOf("work")]).toEqual([1, []]);
  },
);

it.each(["Drizzle on pg", "Drizzle on postgres.js", "a function of Drizzle", "Prisma"] as const)(
  "with %s, a savepoint that outlasts its handler does not touch the next transaction",
  async (kind) => {
    const library = await connect(kind, 1);
    const inbox = library.createInbox(name);
    const nest = (tx: object, callback: (nested: object) => unknown): Promise<unknown> =>
      Reflect.get(tx, kind === "Prisma" ? "$transaction" : "transaction").call(tx, callback);
    const [opened, resumed] = [Promise.withResolvers<object>(), Promise.withResolvers<void>()];
    let savepoint!: Promise<unknown>;
    const failing = run(inbox, async (tx) => {
      savepoint = nest(tx, (nested) => (opened.resolve(nested), resumed.promise)).catch(() => {});
      await opened.promise;
      throw new Error("no");
    });
    await expect(failing).rejects.toThrow("no");
    await run(inbox, (tx) =>
      nest(tx, async (nested) => {
        await library.prepareInsert(nested)(ROW);
        const late = library.prepareInsert(await opened.promise)(ROW);
        expect(await late.then(undefined, (error: Error) => error.cause ?? error)).toMatchObject(ENDED);
        resumed.reject(new Error("late"));
        await savepoint;
      }),
    );
    expect(await rowsOf("work")).toEqual([ROW]);
  },
);

it("runs Drizzle's subqueries and relational queries, and returns plain rows", async () => {
  const db = drizzle((await connect("a function of postgres.js")).client as postgres.Sql, {
    schema: { work },
  });
  await run(createInbox(db, { name }), async (tx) => {
    const [subquery, common] = [tx.select().from(work).as("s"), tx.$with("c").as(tx.select().from(work))];
    const results = [
      await tx.insert(work).values(ROW).returning(),
      await tx.select().from(subquery).where(eq(subquery.id, "a")),
      await tx.with(common).select().from(common),
      await tx
        .select()
        .from(work)
        .where(inArray(work.id, tx.select({ id: work.id }).from(work))),
      await tx.select().from(work).union(tx.select().from(work)),
      await tx
        .select()
        .from(work)
        .where(sql`${tx.$count(work)} = 1`),
      await tx.query.work.findMany(),
    ];
    // A proxy cannot be cloned.
    expect(structuredClone(results)).toEqual(results.map(() => [ROW]));
  });
});

it("runs Kysely's subqueries and compiled queries", async () => {
  await run(
    createInbox((await connect("Kysely on pg")).client as Kysely<{ work: Row }>, { name }),
    async (tx) => {
      await tx.executeQuery(tx.insertInto("work").values(ROW).compile());
      const ids = tx.selectFrom("work").select("id");
      const query = tx
        .with("c", () => ids)
        .selectFrom(["c", ids.as("s")])
        .where("c.id", "in", ids);
      expect(await query.select([tx.fn.countAll().as("count")]).execute()).toEqual([{ count: "1" }]);
    },
  );
});

it("guards the builder that Kysely passes to a callback", async () => {
  const inbox = createInbox((await connect("Kysely on pg")).client as Kysely<{ work: Row }>, { name });
  let insert!: () => Promise<unknown>;
  const failing = run(inbox, (tx) => {
    tx.insertInto("work").$call((builder) => (insert = () => builder.values(ROW).execute()));
    throw new Error("no");
  });
  await expect(failing).rejects.toThrow("no");
  expect(await insert().catch((error: unknown) => error)).toMatchObject(ENDED);
});

it("fails a handler that awaits a write without running it, unless it runs the write later", async () => {
  const inbox = createInbox((await connect("Kysely on pg")).client as Kysely<{ work: Row }>, { name });
  const build = async (tx: Kysely<{ work: Row }>) =>
    tx.insertInto("work").$if(true, (builder) => builder.values(ROW));
  await expect(run(inbox, async (tx) => void (await build(tx)))).rejects.toThrow(".execute()");
  await run(inbox, async (tx) => (await build(tx)).execute());
  expect(await rowsOf("work")).toEqual([ROW]);
});

const INSERT = "insert into work values ('/shop', 'a')";
const NEVER_RAN = /never ran it.*inside the if/;

it.each<[LibraryName, string, (tx: Untyped) => unknown]>([
  ["Drizzle on pg", "an insert", (tx) => tx.insert(work).values(ROW)],
  ["Drizzle on pg", "SQL", (tx) => tx.execute(INSERT)],
  ["Drizzle on postgres.js", "an update", (tx) => tx.update(work).set(ROW).where(eq(work.id, "b"))],
  ["a function of Drizzle", "a delete", (tx) => tx.delete(work).returning()],
  ["Kysely on pg", "an insert", (tx) => tx.insertInto("work").values(ROW)],
  ["TypeORM", "an insert", (tx) => tx.createQueryBuilder().insert().into("work").values(ROW)],
  ["Prisma", "a create", (tx) => tx.work.create({ data: ROW })],
  ["Prisma", "SQL", (tx) => tx.$executeRawUnsafe(INSERT)],
])("with %s, %s that is built and never run fails the attempt", async (kind, _, build) => {
  const inbox = (await connect(kind)).createInbox(name);
  await expect(run(inbox, (tx) => void build(tx))).rejects.toThrow(NEVER_RAN);
  expect(await rowsOf("weir.handled")).toEqual([]);
});

it.each<[LibraryName, string, (tx: Untyped) => unknown, number]>([
  ["Drizzle on pg", "an unused read", (tx) => void tx.select().from(work), 0],
  ["Drizzle on pg", "an insert with catch", (tx) => tx.insert(work).values(ROW).catch(String), 1],
  ["Kysely on pg", "an unused read", (tx) => void tx.selectFrom("work").selectAll(), 0],
  ["Kysely on pg", "a builder that never gets values", (tx) => void tx.insertInto("work"), 0],
  ["TypeORM", "an unused read", (tx) => void tx.createQueryBuilder().select().from("work", "w"), 0],
  ["Prisma", "unused reads", (tx) => void [tx.work.findMany(), tx.work.findFirst(), tx.work.count()], 0],
  ["Prisma", "Promise.all", (tx) => Promise.all([ROW, ROW].map((data) => tx.work.create({ data }))), 2],
  ["Prisma", "a create with catch", (tx) => tx.work.create({ data: ROW }).catch(() => {}), 1],
])("with %s, a handler with %s commits", async (kind, _, handle, rows) => {
  await run((await connect(kind)).createInbox(name), handle);
  expect([(await rowsOf("work")).length, (await rowsOf("weir.handled")).length]).toEqual([rows, 1]);
});

it("with Knex, a write that is never run fails the attempt, and a read does not", async () => {
  const library = await LIBRARIES["Knex"]!(shop.appUrl);
  onTestFinished(() => library.close());
  const inbox: Inbox<Untyped> = createInbox<Transaction>((each) => library.transaction(each), { name });
  await expect(run(inbox, (tx) => void tx("work").insert(ROW))).rejects.toThrow(NEVER_RAN);
  await run(inbox, (tx) => (tx("work").select(), tx("work").insert(ROW)));
  expect(await rowsOf("work")).toEqual([ROW]);
});

it("with Prisma, commits after the handler has rolled back to a savepoint", async () => {
  await run((await connect("Prisma")).createInbox(name) as Inbox<PrismaTx>, async (tx) => {
    await tx.work.create({ data: ROW });
    await tx.$executeRaw`savepoint before_insert`;
    await expect(Promise.resolve(tx.$executeRaw`select 1 / 0`)).rejects.toThrow("division by zero");
    await tx.$executeRaw`rollback to savepoint before_insert`;
  });
  expect(await rowsOf("work")).toEqual([ROW]);
});

it("runs the fragments, helpers and cursors of postgres.js", async () => {
  await run(
    (await connect("a function of postgres.js")).createInbox(name) as Inbox<postgres.TransactionSql>,
    async (tx) => {
      await tx.savepoint((nested) => [
        nested`insert into ${tx("work")} ${tx({ ...ROW, id: tx`lower('A')` })}`,
      ]);
      const rows: unknown[] = [];
      const query = tx`select *, ${tx.json({ a: 1 })}::jsonb as json from work ${tx`where id in ${tx(["a"])}`}`;
      for await (const [row] of query.cursor()) rows.push(row);
      expect(rows).toEqual([{ ...ROW, json: { a: 1 } }]);
    },
  );
});

it.each(["Knex", "TypeORM"])("takes a function of %s", async (kind) => {
  const library = await LIBRARIES[kind]!(shop.appUrl);
  onTestFinished(() => library.close());
  const inbox = createInbox<Transaction>((each) => library.transaction(each), { name });
  for (let round = 0; round < 2; round++)
    await run(inbox, (tx) => createOutbox().record(tx, { source: "/billing", type: "billed" }));
  expect(await shop.count("outbox")).toBe(1);
});

it("rejects a Prisma extension that moves all queries, or a model's writes, to other transactions", async () => {
  const prisma = (await connect("Prisma")).client as InstanceType<ReturnType<typeof generatePrismaClient>>;
  const inOwnTransaction = (queries: never[]): Promise<unknown[]> => prisma.$transaction(queries);
  const hooks = {
    async $allOperations({ args, query }: { args: unknown; query: (args: unknown) => unknown }) {
      const setTenant = prisma.$executeRawUnsafe("select set_config('app.tenant', 'acme', true)");
      return (await inOwnTransaction([setTenant, query(args)] as never[]))[1];
    },
  };
  const inboxWith = (query: object): Inbox =>
    createInbox(prisma.$extends({ query } as never) as typeof prisma, { name });
  await expect(run(inboxWith(hooks), () => {})).rejects.toMatchObject({
    cause: { message: expect.stringContaining("A Prisma extension") },
  });
  for (const query of [{ $allModels: hooks }, { work: hooks }]) {
    const writing = run(inboxWith(query), (tx) => (tx as PrismaTx).work.create({ data: ROW }));
    await expect(writing).rejects.toThrow("set_config on tx");
  }
  expect([await rowsOf("weir.handled"), await rowsOf("work")]).toEqual([[], []]);
  await run(inboxWith({ work: hooks }), (tx: Untyped) => tx.work.findMany());
});

it("after postgres.js has lost a connection, gives the pool time to notice other closed connections", async () => {
  const client = (await connect("a function of postgres.js")).client as postgres.Sql;
  const [starts, ends]: [number[], number[]] = [[], []];
  function transact(callback: (tx: postgres.TransactionSql) => Promise<void>): Promise<unknown> {
    starts.push(performance.now());
    return client.begin(callback).finally(() => ends.push(performance.now()));
  }
  const killed = run(createInbox(transact, { name }), async (tx) => {
    const [backend] = await tx<{ pid: number }[]>`select pg_backend_pid() as pid`;
    await shop.superuser.query("select pg_terminate_backend($1)", [backend!.pid]);
    await new Promise(() => {});
  });
  await expect(killed).rejects.toThrow(/connection/i);
  expect(starts[1]! - ends[0]!).toBeGreaterThan(50);
});
