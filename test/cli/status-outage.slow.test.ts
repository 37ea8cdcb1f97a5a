import { tmpdir } from "node:os";

import { expect, test } from "vitest";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { freePort } from "../../dev/process/ports.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { diagnose } from "../support/postgres/diagnose.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { createTestDatabase } from "../support/database.ts";
import { createApiKey, WITHOUT_JWT } from "../support/keys.ts";
import { startWeir } from "../support/weir.ts";
import { runWithEnv, startCommand } from "../support/cli/command.ts";

const soon = { timeout: 20_000, interval: 250 };

test("with the log in PostgreSQL, a read-only or closed database is named as the reason why events are refused", async () => {
  await using database = await createTestDatabase();
  const WEIR_TOKEN = await createApiKey({ databaseUrl: database.url });
  const publisher = await createApiKey({ databaseUrl: database.url }, { scopes: ["events.write"] });
  const reader = await createApiKey({ databaseUrl: database.url }, { scopes: ["sources.read"] });
  // The main port would need an API key, which cannot be checked during the outage.
  const WEIR_METRICS_PORT = String(await freePort());
  await using weir = await startWeir({
    eventLog: "postgres",
    databaseUrl: database.url,
    env: { ...WITHOUT_JWT, WEIR_METRICS_PORT },
  });
  const cli = (...args: string[]) => runWithEnv({ WEIR_URL: weir.baseUrl, WEIR_TOKEN }, args);
  const status = async () => (await cli("status")).stdout;
  const metrics = async () => (await fetch(`http://127.0.0.1:${WEIR_METRICS_PORT}/metrics`)).text();
  const name = new URL(database.url).pathname.slice(1);
  const otherUrl = Object.assign(new URL(database.url), { pathname: "/postgres" }).href;
  const alter = (change: string) => queryOnce(otherUrl, `alter database ${name} ${change}`);
  expect.soft(await metrics()).toMatch(/^weir_dependency_up\{dependency="postgresql".*\} 1$/m);

  await alter("set default_transaction_read_only = on");
  expect.soft(await status()).toMatch(/^postgresql +problem .*New events are refused/m);
  const getStatus = (token: string) =>
    createWeirAdminClient({ baseUrl: weir.baseUrl, token }).status.getStatus({});
  expect.soft((await getStatus(WEIR_TOKEN)).findings).toMatchObject([{ code: "DATABASE_READ_ONLY" }]);
  await alter("reset default_transaction_read_only");

  await alter("allow_connections false");
  await queryOnce(
    otherUrl,
    `select pg_terminate_backend(pid, 5000) from pg_stat_activity where datname = '${name}'`,
  );
  // The key is good until the server next fails to load the keys.
  const { search } = createClients(weir.baseUrl, WEIR_TOKEN);
  const searchFailure = () => rejectionOf(search.searchEvents({}));
  expect.soft(await searchFailure()).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });
  expect
    .soft((await cli("publish", "--type", "t", "--source", "/s")).stderr)
    .toMatch(/PostgreSQL .*not currently accepting connections/);
  expect.soft((await diagnose(database.url))["PostgreSQL connection"]).toMatchObject({
    remedy: expect.stringContaining("allow_connections true"),
  });
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN };
  const tail = startCommand(["tail"], { cwd: tmpdir(), env, shell: 'exec "$@" 2>&1' });
  await expect.poll(() => tail.written, soon).toContain("retrying");
  expect.soft(tail.written).toContain(`${weir.baseUrl} answered with an error, retrying: PostgreSQL`);
  await expect.poll(async () => (await searchFailure()).message, soon).toContain("token cannot be checked");
  expect.soft((await searchFailure()).message).toContain("PostgreSQL is unavailable, so the token");

  const { findings, summaries } = await getStatus(WEIR_TOKEN);
  expect.soft(findings).toMatchObject([{ code: "DATABASE_UNAVAILABLE" }]);
  expect.soft(new Set(summaries.map(({ detail }) => detail))).toEqual(new Set(["needs PostgreSQL"]));
  expect
    .soft((await getStatus(reader)).findings)
    .toMatchObject([{ code: "DATABASE_UNAVAILABLE", lastError: "" }]);
  await expect(getStatus(publisher)).rejects.toThrow("lacks the scope");

  const lines = (await status()).split("\n");
  expect
    .soft(lines.filter((line) => / (ok|problem) /.test(line)))
    .toEqual([
      expect.stringMatching(/^server +problem +not ready$/),
      expect.stringMatching(/^event log +problem +in PostgreSQL, so new events are refused$/),
      expect.stringMatching(/^postgresql +problem +PostgreSQL is unavailable\. .*not currently accepting/),
    ]);
  for (const dependency of ["postgresql", "event_log"])
    expect
      .soft(await metrics())
      .toMatch(new RegExp(`^weir_dependency_up\\{dependency="${dependency}".*\\} 0$`, "m"));
}, 90_000);
