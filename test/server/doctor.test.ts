/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { checkTokens } from "../../server/doctor/tokens.ts";
import { startCommand } from "../cli/command.ts";
import { openBroker } from "../kafka/broker.ts";
import { createApplication } from "../outbox/application.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { type Issuer, startIssuer } from "../support/issuer.ts";
import { startDurablePostgres } from "../support/local-services.ts";

vi.setConfig({ testTimeout: 60_000 });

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

/** Settings for a new installation on the run's brokers. */
function settings(databaseUrl: string) {
  const name = `test.doctor.${randomUUID()}`;
  return {
    ...issuer.env,
    WEIR_KAFKA_BROKERS: kafkaBrokers(),
    WEIR_DATABASE_URL: databaseUrl,
    WEIR_TOPIC_EVENTS: `${name}.events`,
    WEIR_TOPIC_DEAD_LETTERS: `${name}.dlq`,
    WEIR_PERSIST_GROUP: name,
  };
}

test("passes a new installation, and changes nothing in Kafka, the database or an outbox", async () => {
  await using broker = await openBroker();
  await using database = await createEmptyDatabase(durable);
  await using shop = await createApplication();
  const token = await issuer.token({ scope: "events.write" });
  const env = {
    ...settings(database.url),
    // Starting Weir would correct this topic's settings.
    WEIR_TOPIC_EVENTS: await broker.topic(1, { "retention.ms": "3600000" }),
    WEIR_TOPIC_EVENTS_PARTITIONS: "1",
    WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
    WEIR_TOKEN: token,
  };
  await using stack = new AsyncDisposableStack();
  const pool = stack.adopt(new pg.Pool({ connectionString: database.url }), (each) => each.end());
  const snapshot = async () => ({
    topics: await broker.admin.describeTopics([env.WEIR_TOPIC_EVENTS, env.WEIR_TOPIC_DEAD_LETTERS]),
    log: await broker.admin.logRanges(env.WEIR_TOPIC_EVENTS),
    offsets: await broker.admin.committedOffsets(env.WEIR_PERSIST_GROUP, env.WEIR_TOPIC_EVENTS),
    catalog: (await pool.query("select oid from pg_class union all select oid from pg_namespace order by 1"))
      .rows,
    relays: (await shop.owner.query("table weir.relays")).rows,
  });
  // A new broker has no group coordinator at first.
  const before = await vi.waitFor(snapshot, { timeout: 30_000 });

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
      "Kafka version",
      "Issuer clock",
      "Token keys",
      "Sample token",
    ]),
  );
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
    ...settings(database.url),
    ...skewed.env,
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
  expect(stdout).not.toContain(denied.password);
  expect(stdout).toContain("did you mean WEIR_JWT_AUDIENCE?");
  expect(stdout).toContain(`grant delete on weir.outbox to ${role};`);
  expect(stdout).toContain('Its aud is " 2Jother".');
});

test.each([
  [{ exp: 1 }, {}, "Use a new token."],
  [{ iss: "other" }, {}, 'Its iss is "other".'],
  [{ aud: undefined }, {}, "or unset WEIR_JWT_AUDIENCE"],
  [{}, { WEIR_JWT_ALGORITHM: "RS512" }, "It is signed with RS256, and WEIR_JWT_ALGORITHM is RS512."],
  [{ scope: "openid" }, {}, "Have the issuer grant scopes"],
  [{ scope: "api/events.read" }, {}, "WEIR_JWT_SCOPE_CLAIMS=scope and WEIR_JWT_SCOPE_PREFIX=api/"],
  [{ realm_access: { roles: ["admin.read"] } }, {}, "WEIR_JWT_SCOPE_CLAIMS=realm_access.roles and no"],
])("says what to do about a sample token with %j and %j", async (claims, env, remedy) => {
  const config = loadConfig(["jwt", "http"], { ...issuer.env, ...env });
  const findings = await checkTokens(config, await issuer.token(claims));
  expect(findings.at(-1)).toMatchObject({ status: "problem", remedy: expect.stringContaining(remedy) });
});

test("points out a trailing slash on the issuer, and does not suggest waiting", async () => {
  const env = { ...issuer.env, WEIR_JWKS_URL: "", WEIR_JWT_ISSUER: `${issuer.url}/` };
  const findings = JSON.stringify(
    await checkTokens(loadConfig(["jwt", "http"], env), await issuer.token({})),
  );
  expect(findings).toMatch(/the metadata names the issuer.*trailing slash/);
  expect(findings).not.toMatch(/For now|Retry later/);
});

test("points out a local Weir's settings file, and a token that starts with Bearer", async () => {
  const cwd = mkdtempSync(join(tmpdir(), "weir-doctor-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, ".weir"));
  writeFileSync(join(cwd, ".weir/env"), "");
  const env = { ...issuer.env, WEIR_TOKEN: `Bearer ${await issuer.token({})}` };
  const { stdout } = await startCommand(["doctor"], { cwd, env }).ended;
  expect(stdout).toContain("set -a; . .weir/env; set +a");
  expect(stdout).toContain('Remove "Bearer" from WEIR_TOKEN');
});

test.each(["platformatic", "kafkajs"])(
  "loads %s before it opens a connection, whose timeout that could use up",
  async (client) => {
    await using database = await createEmptyDatabase(durable);
    // Only the entry point of kafkajs counts, because it loads a few small files with each kind of request.
    const observer = `
    import { subscribe } from "node:diagnostics_channel";
    import { registerHooks } from "node:module";
    subscribe("net.client.socket", () => console.error("connect"));
    registerHooks({ load(url, context, next) {
      if (url.includes("/@platformatic/kafka/") || url.endsWith("/kafkajs/index.js")) console.error("load");
      return next(url, context);
    } });`;
    const { stderr } = await runDoctor({
      ...settings(database.url),
      WEIR_KAFKA_CLIENT: client,
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(observer)}`,
    });
    const steps = stderr.split("\n").filter((line) => line === "load" || line === "connect");
    expect(steps.filter((step, index) => step !== steps[index - 1]).slice(-3)).toEqual(["load", "connect"]);
  },
);
