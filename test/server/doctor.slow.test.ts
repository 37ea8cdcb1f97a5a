import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { checkTokens } from "../../commands/doctor/tokens.ts";
import { startCommand } from "../support/cli/command.ts";
import { doctor, problem } from "../support/cli/faults.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createApplication } from "../support/outbox/application.ts";
import { createEmptyDatabase, createTestDatabase } from "../support/database.ts";
import { type Issuer, startIssuer } from "../support/issuer.ts";
import { startDurablePostgres } from "../support/local-services.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { startWeir } from "../support/weir.ts";

let issuer: Issuer;
let durable: string;
const resources = new AsyncDisposableStack();
beforeAll(async () => {
  issuer = resources.use(await startIssuer());
  durable = resources.use(await startDurablePostgres()).url;
});
afterAll(() => resources.disposeAsync());

function runDoctor(env: Readonly<Record<string, string>>, ...args: string[]) {
  return startCommand(["doctor", ...args], { cwd: tmpdir(), env }).ended;
}

test("passes a new installation, and changes nothing in the database or an outbox", async () => {
  await using database = await createEmptyDatabase(durable);
  await using shop = await createApplication();
  const token = await issuer.token({ scope: "events.write" });
  const env = {
    ...issuer.env,
    WEIR_DATABASE_URL: database.url,
    WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
    WEIR_TOKEN: token,
  };
  await using stack = new AsyncDisposableStack();
  const pool = stack.adopt(new pg.Pool({ connectionString: database.url }), (each) => each.end());
  const snapshot = async () => ({
    catalog: (await pool.query("select oid from pg_class union all select oid from pg_namespace order by 1"))
      .rows,
    relays: (await shop.owner.query("table weir.relays")).rows,
  });
  const before = await snapshot();

  const { code, stdout, stderr } = await runDoctor(env, "--json");
  const { ok, findings } = JSON.parse(stdout) as { ok: boolean; findings: Finding[] };
  expect(findings.filter(({ status }) => status === "problem")).toEqual([]);
  expect({ ok, code, stderr }).toEqual({ ok: true, code: 0, stderr: "" });
  expect(findings.filter(({ status }) => status === "ok").map(({ check }) => check)).toEqual(
    expect.arrayContaining([
      "Settings",
      "PostgreSQL processes",
      "PostgreSQL clock",
      "Outbox shop",
      "Issuer clock",
      "Token keys",
      "Sample token",
    ]),
  );
  // The database's check and the event log's both advise a migration.
  expect(new Set(stdout.match(/`[^`]*migrate`/g))).toEqual(new Set(["`npm run weir -- migrate`"]));
  for (const secret of [...token.split("."), new URL(shop.relayUrl).href])
    expect(stdout).not.toContain(secret);
  expect(await snapshot()).toEqual(before);
});

test("reports every problem with a remedy, and exits with 1", async () => {
  await using database = await createEmptyDatabase(durable);
  await using shop = await createApplication();
  await using skewed = await startIssuer();
  skewed.clockOffsetMs = 3_600_000;
  const denied = Object.assign(new URL(shop.relayUrl), { password: "wrong-password" });
  const role = new URL(shop.relayUrl).username;
  await shop.owner.query(`revoke delete on weir.outbox from ${role}`);
  const { code, stdout } = await runDoctor({
    ...skewed.env,
    WEIR_DATABASE_URL: database.url,
    WEIR_KAFKA_BROKERS: "no port",
    WEIR_JWT_AUDIENSE: "weir",
    WEIR_OUTBOXES: `shop=${shop.relayUrl},empty=${database.url},denied=${denied.href}`,
    WEIR_TOKEN: await skewed.token({ aud: "\u009b2Jother" }),
  });
  expect(code).toBe(1);
  const problems = Array.from(stdout.matchAll(/^problem +([^:]+): .*\n +Remedy: /gm), ([, check]) => check);
  expect(problems).toEqual([
    "Settings",
    "Outbox denied",
    "Outbox empty",
    "Outbox shop",
    "Issuer clock",
    "Sample token",
  ]);
  expect(stdout).toMatch(/^6 problems, \d+ notes?\.$/m);
  expect(stdout).toMatch(/^note +Secret keys: WEIR_SECRET_KEYS is not set/m);
  expect(stdout).not.toContain(denied.password);
  expect(stdout).toContain("did you mean WEIR_JWT_AUDIENCE?");
  expect(stdout).toContain(`grant delete on weir.outbox to ${role};`);
  expect(stdout).toContain('Its aud is " 2Jother".');
});

test.each([
  [{ exp: 1 }, {}, "Use a new token."],
  [{ iss: "other" }, {}, 'Its iss is "other".'],
  [{ aud: undefined }, {}, "WEIR_JWT_ANY_AUDIENCE=true"],
  [{}, { WEIR_JWT_ALGORITHM: "RS512" }, "It is signed with RS256, and WEIR_JWT_ALGORITHM is RS512."],
  [{ scope: "openid" }, {}, "Have the issuer grant scopes"],
  [{ scope: "api/events.read" }, {}, "WEIR_JWT_SCOPE_CLAIMS=scope and WEIR_JWT_SCOPE_PREFIX=api/"],
  [{ realm_access: { roles: ["admin.read"] } }, {}, "WEIR_JWT_SCOPE_CLAIMS=realm_access.roles and no"],
])("says what to do about a sample token with %j and %j", async (claims, env, remedy) => {
  const config = loadConfig(["jwt", "http", "admin"], { ...issuer.env, ...env });
  const findings = await checkTokens(config, await issuer.token(claims));
  expect(findings.at(-1)).toMatchObject({ status: "problem", remedy: expect.stringContaining(remedy) });
});

test("points out a trailing slash on the issuer, and does not suggest waiting", async () => {
  const env = { ...issuer.env, WEIR_JWKS_URL: "", WEIR_JWT_ISSUER: `${issuer.url}/` };
  const findings = JSON.stringify(
    await checkTokens(loadConfig(["jwt", "http", "admin"], env), await issuer.token({})),
  );
  expect(findings).toMatch(/the metadata names the issuer.*trailing slash/);
  expect(findings).not.toMatch(/For now|Retry later/);
});

test("checks the local Weir of its folder, and points out a token that starts with Bearer", async () => {
  const cwd = mkdtempSync(join(tmpdir(), "weir-doctor-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, ".weir"));
  writeFileSync(join(cwd, ".weir/env"), String.raw`WEIR_DATABASE_URL='it'\''s no URL'`);
  const env = { ...issuer.env, WEIR_TOKEN: `Bearer ${await issuer.token({})}` };
  const { stdout, stderr } = await startCommand(["doctor"], { cwd, env }).ended;
  expect(stderr).toContain("Using the local Weir");
  expect(stdout).toMatch(/WEIR_DATABASE_URL must /);
  expect(stdout).toContain('Remove "Bearer" from WEIR_TOKEN');
});

test("names the setting while the audit log has entries and no retention", async () => {
  await using database = await createTestDatabase();
  await queryOnce(
    database.url,
    "insert into admin.audit_entry (dry_run, principal, method, resource, result) values (false, '', '', '', '')",
  );
  const env = { WEIR_DATABASE_URL: database.url };
  const [unlimited, limited] = await Promise.all([
    runDoctor(env),
    runDoctor({ ...env, WEIR_RETENTION_AUDIT_LOG: "13mo" }),
  ]);
  expect(unlimited.stdout).toMatch(/^note +Audit log: .*\n +Remedy: .*WEIR_RETENTION_AUDIT_LOG/m);
  expect(limited.stdout).toMatch(/^ok +Settings/m);
  expect(limited.stdout).not.toContain("Audit log");
});

test("says that no worker is alive once the last one is frozen, but passes a first start, a stop, an upgrade and a restore", async () => {
  await using weir = await startWeir({ eventLog: "postgres" });
  const sql = (text: string) => queryOnce(weir.databaseUrl, text);
  const check = () => doctor(weir, "Live workers");
  expect(await check()).toBeUndefined();

  const frozen = await weir.startWorker();
  await untilConsuming(weir);
  process.kill(frozen.pid!, "SIGSTOP");
  try {
    // This is the state after 45 s, when PostgreSQL has ended the sessions of a frozen process.
    await sql(`select pg_terminate_backend(pid, 5000) from pg_stat_activity
      where datname = current_database() and application_name like 'weir worker%'`);
    await sql("update consumer.member set heartbeat_at = now() - interval '45 s'");
    expect(await check()).toMatchObject(problem("No worker is alive"));
    // A frozen `weir serve` leaves no server either.
    await weir.server.stop();
    expect(await check()).toMatchObject(problem("No worker is alive"));
  } finally {
    process.kill(frozen.pid!, "SIGKILL");
  }

  await sql("update migration.applied set name = name || '~' where name like '0195%'");
  expect(await check()).toMatchObject({ status: "note" });
  await sql("update migration.applied set name = rtrim(name, '~')");
  await sql("update admin.original set is_copy = true");
  expect(await check()).toMatchObject({ status: "note" });
  await sql("update admin.original set is_copy = false");

  const replacement = await weir.startWorker();
  const owners =
    "select from consumer.checkpoint, consumer.member where owner = worker and heartbeat_at < now() - interval '45 s'";
  await expect.poll(() => sql(owners), { timeout: 60_000 }).toEqual([]);
  expect(await check()).toBeUndefined();
  await replacement.stop();
  expect(await check()).toBeUndefined();
}, 120_000);
