import { randomBytes } from "node:crypto";
import { tmpdir } from "node:os";
import { expect, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { type Running, startCommand } from "../support/cli/command.ts";
import { bundleEnvironment } from "../support/programs/bundle-environment.ts";
import { startLauncher } from "../support/programs/launcher.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { createEmptyDatabase, createTestDatabase } from "../support/database.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { startWeir } from "../support/weir.ts";
import { expectWebhook, WEBHOOK_SETTINGS } from "../support/deliveries/webhook.ts";

const start = (line: string, env: Readonly<Record<string, string>>): Running =>
  startCommand(line.split(" "), { cwd: tmpdir(), env: { PORT: "0", ...env } });

async function run(
  line: string,
  env: Readonly<Record<string, string>>,
): Promise<{ code: number | null; output: string }> {
  const { code, stdout, stderr } = await start(line, env).ended;
  return { code, output: stdout + stderr };
}

const placeOf = (url: string): string => `${new URL(url).pathname.slice(1)} at ${new URL(url).host}`;

test("no command takes an application's database from DATABASE_URL, and WEIR_DATABASE_URL comes first", async () => {
  await using application = await createEmptyDatabase();
  await queryOnce(application.url, "create table orders ()");
  const env = { DATABASE_URL: application.url };
  for (const [line, expected] of Object.entries({
    serve: 1,
    migrate: 1,
    doctor: 1,
    "keys list --local": 3,
  })) {
    const { code, output } = await run(line, env);
    expect(output).toMatch(/another application's tables, such as public\.orders.*set WEIR_DATABASE_URL/s);
    expect(code).toBe(expected);
  }
  await using own = await createTestDatabase();
  const { output } = await run("migrate", { ...env, WEIR_DATABASE_URL: own.url });
  expect(output).toContain(`${placeOf(own.url)}, from WEIR_DATABASE_URL`);
  expect(await queryOnce(application.url, "select from pg_namespace where nspname = 'migration'")).toEqual(
    [],
  );
});

test("they take it if it has only an extension's views, or is Weir's, and say so", async () => {
  await using database = await createEmptyDatabase();
  await queryOnce(database.url, "create extension pg_stat_statements");
  for (const line of ["migrate", "doctor", "keys list --local"]) {
    const { output } = await run(line, { DATABASE_URL: database.url });
    expect(output).toContain(`${placeOf(database.url)}, from DATABASE_URL`);
    await queryOnce(database.url, "create table if not exists notes ()");
  }
});

test.each<[string, Record<string, string>, string]>([
  ["serve", { PORT: "http" }, "WEIR_PORT (from PORT) must"],
  ["serve", { WEIR_SERVER_PROCESSES: "2", WEIR_METRICS_PORT: "1" }, "Unset WEIR_SERVER_PROCESSES"],
  ["serve --port=", {}, "--port needs a number"],
  ["serve --host=", {}, "--host needs an address"],
])("`weir %s` with %j says what is wrong", async (line, env, message) => {
  await using database = await createEmptyDatabase();
  const { code, output } = await run(line, { DATABASE_URL: database.url, ...env });
  expect(output).toContain(message);
  expect(code).not.toBe(0);
});

test("it can be stopped while it waits for the database", async () => {
  const serve = start("serve", { DATABASE_URL: `postgres://weir@127.0.0.1:${await freePort()}/weir` });
  await expect.poll(() => serve.written).toContain("Waiting for PostgreSQL");
  serve.kill("SIGTERM");
  expect((await serve.ended).code).toBe(0);
});

test("two start at once on an empty database, and work beside separate processes", async () => {
  await using database = await createEmptyDatabase();
  const shared = { databaseUrl: database.url, env: { ...WEBHOOK_SETTINGS, WEIR_PERSIST_GROUP: "shared" } };
  await using stack = new AsyncDisposableStack();
  const both = await Promise.all(
    [1, 2].map(async () => stack.use(await startWeir({ ...shared, serve: true }))),
  );
  const separate = stack.use(await startWeir({ ...shared, workers: true }));
  for (const weir of [...both, separate]) {
    await expectWebhook(weir, await weir.token());
    await weir.server.stop();
  }
});

test("after a rollback, it runs on the newer schema unless that excludes its version", async () => {
  await using database = await createTestDatabase();
  await queryOnce(database.url, "insert into migration.applied values ('9999_later.sql', '')");
  {
    await using weir = await startWeir({ serve: true, databaseUrl: database.url, env: WEBHOOK_SETTINGS });
    await expectWebhook(weir, await weir.token());
  }
  await queryOnce(
    database.url,
    "update migration.minimum_version set version = '9.0.0', feature_level = 999",
  );
  const { code, output } = await run("serve", { DATABASE_URL: database.url });
  expect(output).toContain("needs 9.0.0 or newer");
  expect(code).toBe(1);
});

test("doctor and migrate name every setting that would stop a server, and nothing is migrated", async () => {
  await using database = await createEmptyDatabase();
  const env = {
    WEIR_DATABASE_URL: database.url,
    WEIR_READ_DATABASE_URL: `${database.url}?sslcrl=revoked.pem`,
    WEIR_TENANT_ONLY: "true",
    WEIR_JWT_ALGORITHM: "RS256",
    WEIR_JWT_ISSUER: "http://127.0.0.1:1",
    WEIR_RETENTION: "7d",
  };
  for (const line of ["doctor", "migrate", "serve"]) {
    const { code, output } = await run(line, env);
    for (const name of ["TENANTS_ONLY", "JWT_AUDIENCE", "RETENTION_DROP"])
      expect(output).toContain(`WEIR_${name} is not set`);
    expect(output).toContain("WEIR_READ_DATABASE_URL has sslcrl");
    expect(code).toBe(1);
  }
  expect(await queryOnce(database.url, "select from pg_namespace where nspname = 'events'")).toEqual([]);
  // A job that migrates often has neither the servers' files nor all of their settings.
  const partial = { WEIR_JWT_SECRET: "s".repeat(32), WEIR_TLS_CERT_FILE: "/missing.pem" };
  expect((await run("migrate", { WEIR_DATABASE_URL: database.url, ...partial })).code).toBe(0);
});

test.each(["serve", "server"])(
  "beyond loopback, /metrics of weir %s needs admin.read or a port of its own",
  async (command) => {
    const env = { WEIR_HOST: "0.0.0.0" };
    const serve = command === "serve";
    await using weir = await startWeir({ serve, env });
    const statusWith = async (scope: string): Promise<number> => {
      const headers = { authorization: `Bearer ${await weir.token({ scope })}` };
      return (await fetch(`${weir.baseUrl}/metrics`, { headers })).status;
    };
    expect((await fetch(`${weir.baseUrl}/metrics`)).status).toBe(401);
    expect([await statusWith("events.write"), await statusWith("admin.read")]).toEqual([403, 200]);

    const port = String(await freePort());
    await using other = await startWeir({ serve, env: { ...env, WEIR_METRICS_PORT: port } });
    expect((await fetch(`${other.baseUrl}/metrics`)).status).toBe(404);
    expect((await fetch(`http://127.0.0.1:${port}/metrics`)).status).toBe(200);
  },
);

test("a database URL may have its host only as a parameter, as Cloud SQL's socket has", async () => {
  await using database = await createEmptyDatabase();
  const { username, password, hostname, port, pathname } = new URL(database.url);
  const databaseUrl = `postgresql://${username}:${password}@${pathname}?host=${hostname}&port=${port}`;
  await using weir = await startWeir({ serve: true, databaseUrl, env: WEBHOOK_SETTINGS });
  await expectWebhook(weir, await weir.token());
});

test("a role in trouble is a note in /readyz, which stays ready", async () => {
  const env = { WEIR_OUTBOXES: `shop=postgres://weir@127.0.0.1:${await freePort()}/shop` };
  await using weir = await startWeir({ serve: true, env });
  await expect
    .poll(async () => (await fetch(`${weir.baseUrl}/readyz`)).json())
    .toMatchObject({
      status: "ready",
      notes: expect.arrayContaining([expect.stringMatching(/^relay: .*shop/)]) as unknown,
    });
});

test("a server for tenants rejects WEIR_ADMIN_KEY, and lacks the metric that keeps WeirServerMissing silent", async () => {
  const WEIR_ADMIN_KEY = randomBytes(32).toString("hex");
  const WEIR_METRICS_PORT = String(await freePort());
  await using weir = await startWeir({
    env: { WEIR_ADMIN_KEY, WEIR_METRICS_PORT, WEIR_TENANTS_ONLY: "true" },
  });
  const metrics = await (await fetch(`http://127.0.0.1:${WEIR_METRICS_PORT}/metrics`)).text();
  expect(metrics).toContain("weir_streams_active");
  expect(metrics).not.toContain("weir_ingest_waiting");
  const call = createClients(weir.baseUrl, WEIR_ADMIN_KEY).search.searchEvents({});
  expect(await rejectionOf(call)).toMatchObject({ reason: "TOKEN_INVALID" });
});

test(
  "in production on the user's database, `weir start` prints no token and names `weir serve`",
  { timeout: 180_000 },
  async () => {
    await using database = await createTestDatabase();
    await using stack = new AsyncDisposableStack();
    const { folder, remove } = createServiceFolder("weir-production-");
    stack.defer(remove);
    const env = { NODE_ENV: "production", WEIR_DATABASE_URL: database.url, WEIR_PORT: "0" };
    const launcher = startLauncher(`${folder}/data`, { ...bundleEnvironment(), ...env }, ["--no-kafka"]);
    await launcher.running;
    launcher.kill("SIGTERM");
    const { stdout, stderr } = await launcher.ended;
    expect(stdout).toContain("run `weir serve`");
    expect(stdout + stderr).not.toContain("eyJ");
  },
);
