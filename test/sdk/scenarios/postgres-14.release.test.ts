import { join } from "node:path";
import pg from "pg";
import { beforeAll, describe, expect, test } from "vitest";

import { createInbox } from "../../../sdk/outbox.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";
import { createApplication } from "../../support/outbox/application.ts";
import { runInbox } from "../../support/outbox/run-inbox.ts";
import { type OtherServer, startOtherServer } from "../../support/postgres/other-server.ts";
import { installPackage, installTools, project, python, TIMEOUT_MS } from "../python.ts";
import { INBOX_SCENARIOS } from "./inbox-table.ts";
import { testScenarios } from "./runner.suite.ts";
import { variantOf } from "./typescript.ts";

// The inbox on the oldest PostgreSQL that an application's database may run.

let server: OtherServer;
beforeAll(async () => {
  server = await startOtherServer(14);
  return () => server[Symbol.asyncDispose]();
}, INSTALL_MS);

test("the inbox does not read the statistics file", async () => {
  await using shop = await createApplication(server.url);
  const pool = new pg.Pool({ connectionString: shop.superuserUrl, connectionTimeoutMillis: 10_000 });
  // A transaction keeps what it has read of the file in a memory context.
  const hasRead = async (tx: pg.PoolClient): Promise<boolean> =>
    (await tx.query("select from pg_backend_memory_contexts where name = 'Statistics snapshot'")).rowCount ===
    1;
  const answers: boolean[] = [];
  await runInbox(createInbox(pool, { name: "billing" }), async (tx) => {
    answers.push(await hasRead(tx));
    await tx.query("select pg_stat_get_bgwriter_stat_reset_time()");
    answers.push(await hasRead(tx));
  }).finally(() => pool.end());
  expect(answers).toEqual([false, true]);
});

describe("the TypeScript SDK", () => {
  testScenarios([variantOf("pg", INBOX_SCENARIOS)], undefined, () => server.url);
});

describe.skipIf("missing" in python)("the Python SDK", () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(installTools, TIMEOUT_MS);
  const command = [
    join(project, ".venv/bin/python"),
    "-B",
    join(import.meta.dirname, "python_driver.py"),
    "asyncpg",
  ];
  testScenarios(
    [{ name: "AsyncClient with asyncpg", command, scenarios: INBOX_SCENARIOS }],
    undefined,
    () => server.url,
  );
});
