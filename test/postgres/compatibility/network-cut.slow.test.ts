import { once } from "node:events";
import { describe, test } from "vitest";

import { Client } from "#postgres-client/client.ts";
import { openOutboxDatabase } from "#postgres/outbox/database.ts";

import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { startLossyLink } from "../../support/postgres/lossy-link.ts";
import { describeNetworkCut, IMPATIENT, LIMIT_MS } from "./network-cut.suite.ts";
import { createOwnedDatabase } from "../../support/postgres/owned-database.ts";
import { isSkipped } from "../../support/postgres/pgbouncer.ts";

describeNetworkCut({});
describe.skipIf(isSkipped).concurrent("PgBouncer", () => {
  describeNetworkCut({ isPooled: true });
});

test.concurrent("ends a session that was cut before its set-up, but not another program's or an older Weir's idle one", async ({
  expect,
}) => {
  await using database = await createOwnedDatabase();
  using link = await startLossyLink(database.url);
  const connect = (name: string): Promise<Client> =>
    new Client({ connectionString: link.url, application_name: name }).on("error", () => {}).connect();
  const [other] = [await connect("psql"), await connect("weir migrate"), await connect("weir connecting")];
  await Promise.race([link.cutAfter("half"), other.query("select $1::text", ["halfway"])]);

  await using db = openDatabase(database.url, IMPATIENT);
  const text = "select application_name from pg_stat_activity where usename = current_user order by 1";
  const names = async () => (await db.pool.query({ text, rowMode: "array" })).rows.flat();
  await expect.poll(names).not.toContain("weir connecting");
  // Long enough for two more sweeps.
  await db.pool.query("select pg_sleep($1)", [LIMIT_MS / 2_000]);
  expect(await names()).toEqual(["psql", "weir migrate", "weir test"]);
});

test.concurrent("the user of an idle connection learns that it is cut", async ({ expect }) => {
  await using database = await createOwnedDatabase();
  using link = await startLossyLink(database.url);
  await using db = openDatabase(link.url, IMPATIENT);
  const client = await db.pool.connect();
  link.cut();
  expect(await once(client, "error")).toEqual([new Error("Connection terminated unexpectedly")]);
  client.release();
});

test.concurrent("closing a connection that is cut does not wait for the server", async ({ expect }) => {
  await using database = await createOwnedDatabase();
  using link = await startLossyLink(database.url);
  const client = await new Client({ connectionString: link.url }).connect();
  link.cut();
  await client.end();
  expect(client.connection.stream.destroyed).toBe(true);
});

test.concurrent("a direct session on an outbox's database times out too", async ({ expect }) => {
  await using database = await createOwnedDatabase();
  const limits = { poolSize: 1, connectTimeoutMs: 10_000, timeoutMs: 10_000 };
  await using outbox = openOutboxDatabase({
    id: "shop",
    url: database.url,
    applicationName: "weir test",
    log: silentLogger,
    ...limits,
  });
  expect(await outbox.query("show idle_session_timeout")).toEqual([{ idle_session_timeout: "40s" }]);
});
