import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";

import { createInbox } from "../../sdk/outbox.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { installForSuite } from "../support/outbox/library-versions.ts";
import { runInbox } from "../support/outbox/run-inbox.ts";

// Packages that change how a supported library runs its transactions.

const name = "billing";
const folder = installForSuite([
  "kysely@0.29.10",
  "kysely-postgres-js@5.1.0",
  "postgres@4.4.0",
  "pg@8.23.1",
  "typeorm@1.1.4",
  "typeorm-transactional@0.6.1",
]);
const require = createRequire(join(folder, "index.js"));

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query("create table work (id text)");
});
afterAll(() => shop[Symbol.asyncDispose]());

it("refuses Kysely on postgres.js before it calls a handler", async () => {
  const { PostgresJSDialect } = require("kysely-postgres-js");
  const dialect = new PostgresJSDialect({ postgres: require("postgres").default(shop.ownerUrl) });
  const [db, handle] = [new (require("kysely").Kysely)({ dialect }), vi.fn<() => void>()];
  onTestFinished(() => db.destroy());
  for (const database of [db, (run: unknown) => db.transaction().execute(run)])
    await expect(runInbox(createInbox(database, { name }), handle)).rejects.toMatchObject({
      reason: "DATABASE_ERROR",
      cause: { message: expect.stringContaining("PostgresDialect") },
    });
  expect([handle.mock.calls, (await shop.owner.query("table weir.handled")).rows]).toEqual([[], []]);
});

it("with typeorm-transactional, accepts only a transaction that the service code joins", async () => {
  const transactional = require("typeorm-transactional");
  const { runInTransaction, runOnTransactionCommit } = transactional;
  const db = await new (require("typeorm").DataSource)({ type: "postgres", url: shop.ownerUrl }).initialize();
  onTestFinished(() => db.destroy());
  const early = createInbox(db, { name });
  transactional.initializeTransactionalContext({ storageDriver: transactional.StorageDriver.AUTO });
  transactional.addTransactionalDataSource(db);
  const onCommit = vi.fn<() => void>();
  const bill = (): Promise<void> =>
    runInTransaction(async () => {
      await db.query("insert into work values ('a')");
      runOnTransactionCommit(onCommit);
    });

  const advice = "runInTransaction(() => run(dataSource.manager))";
  expect(() => createInbox(db, { name })).toThrow(advice);
  for (const inbox of [early, createInbox((run) => db.transaction(run), { name })])
    await expect(runInbox(inbox, bill)).rejects.toMatchObject({
      cause: { message: expect.stringContaining(advice) },
    });

  const inbox = createInbox((run) => runInTransaction(() => run(db.manager)), { name });
  await expect(runInbox(inbox, () => bill().then(() => Promise.reject(new Error("no"))))).rejects.toThrow(
    "no",
  );
  await runInbox(inbox, bill);
  await expect.poll(() => onCommit.mock.calls.length).toBe(1);
  expect((await shop.owner.query("table work")).rows).toEqual([{ id: "a" }]);
});
