import { describe, expect, test } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { migrate } from "#event-store/setup.ts";

import { readStatus } from "../../support/cli/status.ts";
import { createTestDatabase } from "../../support/database.ts";
import { SECRET_KEY } from "../../support/deliveries/customers.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { createServiceFolder, startLocalPostgres } from "../../support/local-services.ts";
import { silentLogger } from "../../support/logger.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import { runMixedLoad } from "./mixed-load.ts";
import { createOwnedDatabase, type OwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { isSkipped, startPgBouncer } from "../../support/postgres/pgbouncer.ts";

const POOLER = { pool_mode: "session", max_client_conn: 15 };

type Host = Pick<OwnedDatabase, "url" | "superuserUrl">;

/** A migrated database with an outbox, on a PostgreSQL of its own that allows 20 connections. */
async function startHost(stack: AsyncDisposableStack): Promise<Host> {
  const { folder, remove } = createServiceFolder("weir-small-host-");
  stack.defer(remove);
  const postgres = await startLocalPostgres(folder, {
    fsync: "off",
    max_connections: "20",
  });
  stack.defer(postgres.stop);
  const database = await createOwnedDatabase({}, postgres.urlOf("postgres"));
  await migrate({ url: database.url, logger: silentLogger });
  await queryOnce(database.url, OUTBOX_INSTALL_SQL);
  return database;
}

/** A migrated database with an outbox on the run's PostgreSQL, behind a pooler that sets the limit. */
async function startPooledHost(stack: AsyncDisposableStack): Promise<Host> {
  const database = stack.use(await createTestDatabase());
  await queryOnce(database.url, OUTBOX_INSTALL_SQL);
  const { url } = stack.use(await startPgBouncer(database.url, POOLER));
  return { url, superuserUrl: database.url };
}

function start(databaseUrl: string, serve: boolean): Promise<DeliveryFixture> {
  const env = {
    WEIR_OUTBOXES: `local=${databaseUrl}`,
    WEIR_SECRET_KEYS: SECRET_KEY,
    WEIR_PERSIST_GROUP: "persist",
  };
  return startDeliveryFixture({ databaseUrl, eventLog: "postgres", env, serve });
}

/** Starts a second `weir serve` while the first is busy, and stops the first while the second is. Returns their logs. */
async function deploy({ url, superuserUrl }: Host): Promise<string> {
  await using old = await start(url, true);
  await runMixedLoad(old, superuserUrl, 1);
  const starting = start(url, true);
  await using _stopping = { [Symbol.asyncDispose]: async () => (await starting)[Symbol.asyncDispose]() };
  const [next] = await Promise.all([starting, runMixedLoad(old, superuserUrl, 3)]);
  await Promise.all([runMixedLoad(next, superuserUrl, 1), old.weir.server.stop()]);
  return JSON.stringify([old.weir.log(), next.weir.log()]);
}

const SHORTAGE = /connection slots|too many c|no more connections|timeout exceeded/;

test(
  "with max_connections = 20, no call fails while one `weir serve` replaces another",
  { timeout: 120_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    expect(await deploy(await startHost(stack))).not.toMatch(SHORTAGE);
  },
);

describe.skipIf(isSkipped)("behind a pooler for 15 clients", { timeout: 120_000 }, () => {
  test("no call fails while one `weir serve` replaces another", async () => {
    await using stack = new AsyncDisposableStack();
    expect(await deploy(await startPooledHost(stack))).not.toMatch(SHORTAGE);
  });

  test("a server and a worker name the cause and the setting, and so does the doctor", async () => {
    await using stack = new AsyncDisposableStack();
    const pooler = await startPooledHost(stack);
    const remedy = expect.stringContaining("WEIR_DATABASE_CONNECTIONS");
    expect((await diagnose(pooler.url))["PostgreSQL connection limit"]).toMatchObject({
      status: "note",
      remedy,
    });

    const { weir, clients } = stack.use(await start(pooler.url, false));
    async function statusUnderLoad(): Promise<string | undefined> {
      await Promise.all(Array.from({ length: 8 }, () => clients.search.searchEvents({})));
      return (await readStatus(weir)).problems["postgresql"];
    }
    await expect.poll(statusUnderLoad, { timeout: 30_000 }).toMatch(/no free connection slots/);
    expect(JSON.stringify(weir.log())).toMatch(
      /max_client_conn.*no free connection slots.*WEIR_DATABASE_CONNECTIONS/,
    );
    await expect
      .poll(async () => (await diagnose(pooler.url))["PostgreSQL connection"])
      .toMatchObject({
        status: "problem",
        message: expect.stringMatching(/no free connection slots.*max_client_conn/),
        remedy,
      });
  });
});
