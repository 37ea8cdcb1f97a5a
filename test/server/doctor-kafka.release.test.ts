/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { type Finding } from "#runtime/finding.ts";

import { startCommand } from "../support/cli/command.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { type Issuer, startIssuer } from "../support/issuer.ts";
import { startDurablePostgres } from "../support/local-services.ts";
import { sql } from "../support/server/poison.ts";

let issuer: Issuer;
let databaseUrl: string;
const resources = new AsyncDisposableStack();
beforeAll(async () => {
  issuer = resources.use(await startIssuer());
  databaseUrl = resources.use(await startDurablePostgres()).url;
});
afterAll(() => resources.disposeAsync());

function runDoctor(env: Readonly<Record<string, string>>, isFromSources = false) {
  return startCommand(["doctor", "--json"], { cwd: tmpdir(), env, isFromSources }).ended;
}

/** Settings for a new installation on the run's brokers. */
function settings() {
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

test("passes a new installation, and changes nothing in Kafka or the database", async () => {
  await using broker = await openBroker();
  const env = {
    ...settings(),
    // Starting Weir would correct this topic's settings.
    WEIR_TOPIC_EVENTS: await broker.topic(1, { "retention.ms": "3600000" }),
    WEIR_TOPIC_EVENTS_PARTITIONS: "1",
  };
  const snapshot = async () => ({
    topics: await broker.admin.describeTopics([env.WEIR_TOPIC_EVENTS, env.WEIR_TOPIC_DEAD_LETTERS]),
    log: await broker.admin.logRanges(env.WEIR_TOPIC_EVENTS),
    offsets: await broker.admin.committedOffsets(env.WEIR_PERSIST_GROUP, env.WEIR_TOPIC_EVENTS),
    catalog: await sql(
      { databaseUrl },
      "select oid from pg_class union all select oid from pg_namespace order by 1",
    ),
  });
  // A new broker has no group coordinator at first.
  const before = await vi.waitFor(snapshot, { timeout: 30_000 });

  const { code, stdout, stderr } = await runDoctor(env);
  const { ok, findings } = JSON.parse(stdout) as { ok: boolean; findings: Finding[] };
  expect(findings.filter(({ status }) => status === "problem")).toEqual([]);
  expect({ ok, code, stderr }).toEqual({ ok: true, code: 0, stderr: "" });
  expect(findings).toContainEqual(expect.objectContaining({ check: "Kafka version", status: "ok" }));
  expect(await snapshot()).toEqual(before);
});

test.each(["platformatic", "kafkajs"])(
  "loads %s before it opens a connection, whose timeout that could use up",
  async (client) => {
    // Only the entry points count, because both clients load a few small files with each kind of request.
    const observer = `
    import { subscribe } from "node:diagnostics_channel";
    import { registerHooks } from "node:module";
    subscribe("net.client.socket", () => console.error("connect"));
    registerHooks({ load(url, context, next) {
      if (url.endsWith("/@platformatic/kafka/dist/index.js") || url.endsWith("/kafkajs/index.js")) console.error("load");
      return next(url, context);
    } });`;
    const env = {
      ...settings(),
      WEIR_KAFKA_CLIENT: client,
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(observer)}`,
    };
    const { stderr } = await runDoctor(env, true);
    const steps = stderr.split("\n").filter((line) => line === "load" || line === "connect");
    expect(steps.filter((step, index) => step !== steps[index - 1]).slice(-3)).toEqual(["load", "connect"]);
  },
);
