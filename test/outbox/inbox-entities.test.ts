import { DataSource, type EntityManager, EntitySchema } from "typeorm";
import { afterAll, beforeAll, expect, expectTypeOf, it, vi } from "vitest";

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

it.each<[string, (tx: EntityManager) => () => Promise<unknown>]>([
  ["a repository", (tx) => tx.getRepository(Invoice).find.bind(undefined)],
  ["a repository's manager", (tx) => tx.getRepository(Invoice).manager.query.bind(undefined, "select 1")],
  [
    "a custom repository",
    (tx) => tx.withRepository(db.getRepository(Invoice).extend({})).find.bind(undefined),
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
