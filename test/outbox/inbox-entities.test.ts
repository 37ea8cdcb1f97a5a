import { DataSource, type EntityManager, EntitySchema, type EntitySubscriberInterface } from "typeorm";
import { afterAll, beforeAll, expect, expectTypeOf, it, onTestFinished, vi } from "vitest";

import { createInbox, type Inbox } from "../../sdk/outbox.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { connectLibrary } from "../support/outbox/inbox-libraries.ts";
import { type generatePrismaClient } from "../support/outbox/prisma-client.ts";
import { runInbox } from "../support/outbox/run-inbox.ts";

// The guard on a handler's `tx` must leave the application's own objects alone.

const name = "billing";

class Invoice {
  id = "";
  /** An entity may have a field with the name of one of TypeORM's. */
  manager = "Ada";
  label(): string {
    return `Invoice ${this.id}`;
  }
}

let shop: Application;
let db: DataSource;
let inbox: Inbox<EntityManager>;
beforeAll(async () => {
  shop = await createApplication();
  const columns = { id: { type: "text", primary: true }, manager: { type: "text" } } as const;
  const entities = [new EntitySchema<Invoice>({ name: "Invoice", target: Invoice, columns })];
  const options = { url: shop.ownerUrl, connectTimeoutMS: 10_000, entities, synchronize: true };
  db = await new DataSource({ type: "postgres", ...options }).initialize();
  inbox = createInbox(db, { name });
  expectTypeOf(createInbox(db, { name })).toEqualTypeOf<Inbox<EntityManager>>();
});
afterAll(async () => {
  await db.destroy();
  await shop[Symbol.asyncDispose]();
});

it("with TypeORM, an entity from a custom repository keeps its identity, and works after the commit", async () => {
  let made!: Invoice;
  const invoices = db.getRepository(Invoice).extend({
    draft(id: string): Invoice {
      return (made = this.create({ id }));
    },
  });
  const logger = { warn: vi.fn<() => void>(), error: vi.fn<() => void>() };
  const seen: Invoice[] = [];
  await runInbox(
    inbox,
    async (tx) => {
      const draft = tx.withRepository(invoices).draft("a");
      seen.push(draft, tx.merge(Invoice, draft, { manager: "Bo" }), await tx.save(draft));
    },
    { logger },
  );
  expect(seen.map((invoice) => invoice === made && invoice.label())).toEqual(Array(3).fill("Invoice a"));
  expect([logger.warn.mock.calls, logger.error.mock.calls]).toEqual([[], []]);
});

it("with TypeORM, an entity class and its metadata keep their identity", async () => {
  await runInbox(inbox, (tx) => {
    const { target, metadata } = tx.getRepository(Invoice);
    expect(target).toBe(Invoice);
    expect(metadata).toBe(db.getMetadata(target));
  });
});

function bind<T>(taken: T, query: (taken: T) => Promise<unknown>): () => Promise<unknown> {
  return () => query(taken);
}

it.each<[string, (tx: EntityManager) => () => Promise<unknown>]>([
  ["a repository", (tx) => bind(tx.getRepository(Invoice), (invoices) => invoices.find())],
  ["a repository's manager", (tx) => bind(tx.getRepository(Invoice).manager, (it) => it.query("select 1"))],
  [
    "a custom repository",
    (tx) => bind(tx.withRepository(db.getRepository(Invoice).extend({})), (invoices) => invoices.find()),
  ],
  ["a query builder", (tx) => tx.createQueryBuilder(Invoice, "i").where("true").getMany.bind(undefined)],
  ["a query runner", (tx) => tx.queryRunner!.query.bind(undefined, "select 1")],
])(
  "with TypeORM, %s stays guarded, and the log does not advise repeating committed work",
  async (_, take) => {
    const logger = { warn() {}, error: vi.fn<(message: string) => void>() };
    let query!: () => Promise<unknown>;
    await runInbox(inbox, (tx) => (query = take(tx))(), { logger });
    expect(await query().catch((error: unknown) => error)).toMatchObject({ reason: "TRANSACTION_ENDED" });
    expect(logger.error.mock.calls).toEqual([[expect.stringContaining("Do only the missing work")]]);
    expect(logger.error.mock.calls[0]![0]).not.toContain("weir.handled");
  },
);

it("with TypeORM, a query that is under way during a rollback writes nothing afterwards", async () => {
  const invoices = db.getRepository(Invoice).extend({
    async insertMany(): Promise<void> {
      for (let index = 0; index < 20; index++) await this.insert({ id: `many${index}`, manager: "many" });
    },
  });
  let inserting!: Promise<unknown>;
  const failing = runInbox(inbox, (tx) => {
    inserting = tx
      .withRepository(invoices)
      .insertMany()
      .catch(() => {});
    throw new Error("no");
  });
  await expect(failing).rejects.toThrow("no");
  await inserting;
  expect(await invoices.countBy({ manager: "many" })).toBe(0);
});

/** Adds a subscriber until the test has finished. */
function subscribe(subscriber: EntitySubscriberInterface): void {
  db.subscribers.push(subscriber);
  onTestFinished(() => void db.subscribers.pop());
}

const insertOf = (id: string): string => `insert into invoice values ('${id}', 'Ada')`;
const exists = (id: string): Promise<boolean> => db.getRepository(Invoice).existsBy({ id });

it.each(["beforeTransactionRollback", "afterTransactionRollback", "the end of the call"])(
  "with TypeORM, a statement that waits in beforeQuery until %s fails",
  async (hook) => {
    const [waiting, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let inserting!: Promise<unknown>;
    subscribe({
      beforeQuery: ({ query }) =>
        query === insertOf(hook) ? (waiting.resolve(), resumed.promise) : undefined,
      [hook]: () => (resumed.resolve(), inserting),
    });
    const failing = runInbox(inbox, async (tx) => {
      inserting = tx.query(insertOf(hook)).catch((error: unknown) => error);
      await waiting.promise;
      throw new Error("no");
    });
    await expect(failing).rejects.toThrow("no");
    resumed.resolve();
    expect([await inserting, await exists(hook)]).toMatchObject([{ reason: "TRANSACTION_ENDED" }, false]);
  },
);

it("with TypeORM, a query from another asynchronous context fails during the rollback's hooks", async () => {
  const resumed = Promise.withResolvers<EntityManager>();
  const inserting = resumed.promise
    .then((tx) => tx.query(insertOf("queued")))
    .catch((error: unknown) => error);
  subscribe({ afterTransactionRollback: ({ manager }) => (resumed.resolve(manager), inserting) });
  await expect(runInbox(inbox, () => Promise.reject(new Error("no")))).rejects.toThrow("no");
  expect([await inserting, await exists("queued")]).toMatchObject([{ reason: "TRANSACTION_ENDED" }, false]);
});

it("with TypeORM, a call that began before the handler returned is committed", async () => {
  await runInbox(inbox, (tx) => void tx.save(tx.create(Invoice, { id: "not awaited" })));
  expect(await exists("not awaited")).toBe(true);
});

it.each([
  ["returns", async () => {}, "a nested transaction was still open"],
  ["throws", () => Promise.reject(new Error("no")), "no"],
])(
  "with TypeORM, a handler that %s in a nested transaction leaves no transaction open",
  async (id, end, message) => {
    const running = runInbox(inbox, async (tx) => {
      await tx.query(insertOf(id));
      await tx.queryRunner!.startTransaction();
      await end();
    });
    await expect(running).rejects.toThrow(message);
    const open =
      "select from pg_stat_activity where datname = current_database() and state = 'idle in transaction'";
    expect([(await shop.owner.query(open)).rowCount, await exists(id)]).toEqual([0, false]);
  },
);

it("with TypeORM, a handler cannot give its connection to the pool", async () => {
  await runInbox(inbox, (tx) => tx.queryRunner!.release().then(() => tx.query(insertOf("released"))));
  expect(await exists("released")).toBe(true);
});

it("with TypeORM, a transaction function can go on using its manager and its query runner", async () => {
  const runner = db.createQueryRunner();
  onTestFinished(() => runner.release());
  let count = 0;
  const shared = createInbox<EntityManager>(
    (run) => runner.manager.transaction((tx) => run(tx).then(() => tx.query(insertOf(`own ${++count}`)))),
    { name },
  );
  await runInbox(shared, () => {});
  await expect(runInbox(shared, () => Promise.reject(new Error("no")))).rejects.toThrow("no");
  await runInbox(shared, (tx) => tx.query(insertOf("handled")));
  await runner.query(insertOf("afterwards"));
  expect(await Promise.all(["own 1", "own 2", "handled", "afterwards"].map(exists))).toEqual(
    Array(4).fill(true),
  );
});

it("with Prisma, an entity from an extension keeps its identity", async () => {
  const library = await connectLibrary("Prisma", shop.ownerUrl);
  const prisma = library.client as InstanceType<ReturnType<typeof generatePrismaClient>>;
  const made = new Invoice();
  const extended = prisma.$extends({ model: { work: { draft: () => made } } } as never) as typeof prisma;
  let draft: unknown;
  await runInbox(
    createInbox(extended, { name }) as Inbox<{ work: { draft(): Invoice } }>,
    (tx) => (draft = tx.work.draft()),
  );
  await library.close();
  expect(draft).toBe(made);
});
