import { createRequire } from "node:module";
import { join } from "node:path";
import { PrismaPg } from "@prisma/adapter-pg";
import { afterAll, beforeAll, expect, it } from "vitest";

import { createInbox, createOutbox, type Transaction } from "../../sdk/outbox.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { installForSuite } from "../support/outbox/library-versions.ts";
import { generatePrismaClient } from "../support/outbox/prisma-client.ts";
import { runInbox } from "../support/outbox/run-inbox.ts";

// The calls that docs/guides/nestjs.md shows for @nestjs-cls/transactional, with Prisma.

const folder = installForSuite([
  // The adapter's peers include Prisma, of which the test uses this repository's.
  "--legacy-peer-deps",
  "@nestjs/common@12.9.0",
  "@nestjs/core@12.9.0",
  "@nestjs/testing@12.9.0",
  "@nestjs-cls/transactional@4.0.4",
  "@nestjs-cls/transactional-adapter-prisma@2.0.4",
  "nestjs-cls@7.1.0",
  "reflect-metadata@0.2.2",
  "rxjs@7.8.2",
]);
const require = createRequire(join(folder, "index.js"));

interface TransactionHost {
  readonly tx: Transaction & { $executeRawUnsafe(text: string): Promise<unknown> };
  withTransaction<Result>(work: () => Promise<Result>): Promise<Result>;
}

const stack = new AsyncDisposableStack();
let shop: Application;
let txHost: TransactionHost;
let proxy: Transaction;
beforeAll(async () => {
  shop = stack.use(await createApplication());
  await shop.owner.query("create table work (id text)");
  const prisma = new (generatePrismaClient())({ adapter: new PrismaPg({ connectionString: shop.ownerUrl }) });
  stack.defer(() => prisma.$disconnect());

  const transactional = require("@nestjs-cls/transactional");
  const { TransactionalAdapterPrisma } = require("@nestjs-cls/transactional-adapter-prisma");
  const providers = [{ provide: "prisma", useValue: prisma }];
  const plugin = new transactional.ClsPluginTransactional({
    imports: [{ module: function PrismaModule() {}, providers, exports: ["prisma"] }],
    adapter: new TransactionalAdapterPrisma({
      prismaInjectionToken: "prisma",
      defaultTxOptions: { maxWait: 60_000, timeout: 60_000 },
    }),
    enableTransactionProxy: true,
  });
  const imports = [require("nestjs-cls").ClsModule.forRoot({ plugins: [plugin] })];
  const app = await require("@nestjs/testing").Test.createTestingModule({ imports }).compile();
  stack.defer(() => app.close());
  await app.init();
  txHost = app.get(transactional.TransactionHost);
  proxy = app.get(transactional.getTransactionToken());
});
afterAll(() => stack.disposeAsync());

it("a service's work rolls back with a handler that fails", async () => {
  const inbox = createInbox((run) => txHost.withTransaction(() => run(txHost.tx)), { name: "billing" });
  const bill = (): Promise<unknown> =>
    txHost.withTransaction(() => txHost.tx.$executeRawUnsafe("insert into work values ('a')"));
  const failing = (): Promise<never> => bill().then(() => Promise.reject(new Error("Roll back")));
  await expect(runInbox(inbox, failing)).rejects.toThrow("Roll back");
  await runInbox(inbox, bill);
  expect((await shop.owner.query("table work")).rows).toEqual([{ id: "a" }]);
});

it("the outbox takes the transaction proxy, but only inside a transaction", async () => {
  const record = (subject: string): Promise<string> =>
    createOutbox().record(proxy, { source: "/shop", type: "t", subject });
  await expect(record("outside")).rejects.toThrow("not a pool");
  const undone = txHost.withTransaction(() =>
    record("undone").then(() => Promise.reject(new Error("Roll back"))),
  );
  await expect(undone).rejects.toThrow("Roll back");
  await txHost.withTransaction(() => record("kept"));
  expect(await shop.takeEntries()).toMatchObject([{ subject: "kept" }]);
});
