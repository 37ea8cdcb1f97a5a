/** @module-tag kafka */
import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { copyFileSync, mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { startReceiver } from "../support/deliveries/receiver.ts";
import { findPgDump } from "../support/programs/find.ts";
import { erase, untilCompleted } from "../support/erasures/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { deleteTopics } from "../support/topic.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { bundledWeir } from "../support/cli/bundled-weir.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { blocksOf } from "../support/markdown.ts";

const suite = randomUUID().slice(0, 8);
const env = {
  WEIR_KAFKA_BROKERS: kafkaBrokers(),
  WEIR_TOPIC_EVENTS: `test.events.${suite}`,
  WEIR_TOPIC_EVENTS_PARTITIONS: "1",
  WEIR_TOPIC_DEAD_LETTERS: `test.dlq.${suite}`,
  WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
  WEIR_TOPIC_DELIVERY_RESULTS: "off",
  WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
  WEIR_TOPIC_DELIVERY_STATE: "off",
  WEIR_PERSIST_GROUP: `test.persist.${suite}`,
  WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
  WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
};

function block(has: string): string {
  const blocks = blocksOf("docs/operating/restore.md");
  // The full checklist comes after the short form, which has some of the same commands.
  const { text } = blocks.findLast((each) => each.language === "sh" && each.text.includes(has))!;
  return text.replaceAll("weir.persist.v1", env.WEIR_PERSIST_GROUP);
}

/** Runs a command that is not a block of the manual, in this process, and returns its standard output. */
async function cli(weir: Weir, ...args: string[]): Promise<string> {
  const result = await runWithEnv({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() }, args);
  expect(result).toMatchObject({ code: 0 });
  return result.stdout;
}

/** What lasts through a restore: the topics, the endpoints, and the operator's files and shell. */
async function setUp(stack: AsyncDisposableStack) {
  const { path: cwd } = stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-backup-")));
  const topics = [env.WEIR_TOPIC_EVENTS, env.WEIR_TOPIC_DEAD_LETTERS];
  stack.defer(() => deleteTopics(env.WEIR_KAFKA_BROKERS, topics));
  const restored = stack.use(await createEmptyDatabase());

  async function sh(weir: Weir, script: string, databaseUrl = weir.databaseUrl): Promise<string> {
    const own = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token(), WEIR_DATABASE_URL: databaseUrl };
    const prelude = `set -e; weir() { ${bundledWeir()}; }`;
    const options = { cwd, env: { PATH: process.env["PATH"], ...env, ...own } };
    return (await promisify(execFile)("bash", ["--norc", "-c", `${prelude}\n${script}`], options)).stdout;
  }

  /** Steps 3 to 5. Returns what `weir restore` printed. */
  async function restore(original: Weir): Promise<string> {
    await sh(original, "weir erasures export > erased.jsonl");
    await original.server.stop();
    copyFileSync(original.server.logFile, join(cwd, "server.log"));
    await sh(original, `${block("pg_restore")}\n${block("weir migrate")}`, restored.url);
    // Until it takes over, the copy stays out of the original's topics and consumer group.
    expect(await sh(original, "weir restore", restored.url)).toContain("you are done");
    await expect(sh(original, "weir workers", restored.url)).rejects.toMatchObject({ code: 1 });
    return sh(original, block("--erased"), restored.url);
  }
  return { restored, sh, restore };
}

const SLOWLY = { timeout: 60_000 };

test.skipIf(findPgDump() === undefined)(
  "following docs/operating/restore.md brings back every event, and undoes no revocation",
  async () => {
    await using stack = new AsyncDisposableStack();
    const { restored, sh, restore } = await setUp(stack);
    const [orders, ofAcme, ofGone] = [
      stack.use(await startReceiver()),
      stack.use(await startReceiver()),
      stack.use(await startReceiver()),
    ];
    const original = stack.use(await startWeir({ env }));
    let operator = createClients(original.baseUrl, await original.token());
    const subscribe = (parent: string, subscriptionId: string, url: string, handshake = false) =>
      operator.subscriptions.createSubscription({
        parent,
        subscriptionId,
        subscription: { destination: { case: "webhook", value: { url, handshake } } },
      });
    const setPublic = (name: string, isPublic: boolean) =>
      operator.eventTypes.updateEventType({
        eventType: { name, public: isPublic },
        updateMask: { paths: ["public"] },
        maxDroppedDeliveries: -1,
      });
    const publish = async (id: string, tenant: string, type = "placed", stage: Stage = Stage.STORED) => {
      const event = sketch(
        { id, source: "/shop", type, tenant, datacontenttype: "application/json" },
        `{"note": "word ${id}"}`,
      );
      await operator.ingest.createEvent({ event: toMessage(event), waitFor: stage });
    };
    const unfinished = async (weir: Weir) =>
      queryOnce(weir.databaseUrl, "select attempt_count from delivery.delivery where finished_at is null");
    const untilSent = (weir: Weir) => expect.poll(() => unfinished(weir), SLOWLY).toEqual([]);

    for (const type of ["placed", "margin"]) await setPublic(`eventTypes/${type}`, true);
    await subscribe("", "orders", orders.url);
    await subscribe("tenants/acme", "hook", ofAcme.url);
    await subscribe("tenants/gone%7C1", "hook", ofGone.url);
    await cli(original, "subscriptions", "create", "jobs", "--pull", "--filter", "id = during");
    const revoked = await operator.tenants.createTenantToken({ parent: "tenants/acme" });
    const kept = await operator.tenants.createTenantToken({ parent: "tenants/acme" });
    const worker = await original.startWorker();
    await publish("before", "acme");
    await expect
      .poll(() => [orders, ofAcme].map((each) => each.eventIds()), SLOWLY)
      .toEqual([["before"], ["before"]]);
    await untilSent(original);
    await operator.subscriptions.pauseSubscription({ name: "subscriptions/orders" });
    await publish("erased-in-backup", "nobody");
    await sh(original, block("pg_dump"));

    await operator.tenants.deleteTenantToken({ name: revoked.token!.name });
    await operator.tenants.deleteTenant({ name: "tenants/gone%7C1", dryRun: false });
    await setPublic("eventTypes/margin", false);
    await publish("erased-in-kafka", "nobody");
    await erase(operator, 'id = "erased-*"');
    await operator.subscriptions.resumeSubscription({ name: "subscriptions/orders" });
    await publish("after", "acme");
    await publish("for-gone", "gone|1");
    await publish("private", "acme", "margin");
    await untilSent(original);
    await worker.stop();
    await publish("during", "acme", "placed", Stage.ACCEPTED);
    const requests = () => [orders, ofAcme, ofGone].map((each) => each.eventIds().toSorted());
    const sentBefore = [["after", "before", "for-gone", "private"], ["after", "before"], []];
    expect(requests()).toEqual(sentBefore);

    const report = await restore(original);
    for (const name of [revoked.token!.name, "tenants/gone%7C1/subscriptions/hook", "eventTypes/margin"])
      expect(report).toContain(`    ${name}\n`);
    const weir = stack.use(await startWeir({ env, databaseUrl: restored.url }));
    operator = createClients(weir.baseUrl, await weir.token());
    await operator.subscriptions.resumeSubscription({ name: "subscriptions/orders" });
    // The events of the backup are erased, but those in Kafka are not stored yet.
    await weir.startWorker({ WEIR_WORKER_ROLES: "maintain,deliver" });
    const erasure = async () => (await operator.erasures.listErasures({})).erasures[0]!;
    await expect.poll(async () => (await erasure()).waitingFor, SLOWLY).toContain("not stored yet");
    await expect(sh(weir, block("--release"))).rejects.toThrow(/erasures\/\d+ has not completed/);
    await weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
    await publish("held", "acme");
    expect((await untilCompleted(operator, (await erasure()).name)).kafkaExpireTime).toBeDefined();

    const whoami = ({ secret }: { secret: string }) =>
      createClients(weir.baseUrl, secret).tenants.getCurrentTenant({});
    const pull = () => operator.deliveries.pullDeliveries({ subscription: "subscriptions/jobs" });
    for (const call of [
      () => whoami(revoked),
      pull,
      () => operator.subscriptions.testSubscription({ name: "subscriptions/orders" }),
      () => subscribe("", "new", orders.url, true),
    ])
      expect(await rejectionOf(call())).toMatchObject({ code: Code.Unavailable, reason: "RESTORE_HOLD" });
    for (const command of ["status", "doctor"])
      expect(await sh(weir, `weir ${command} || true`)).toMatch(
        /on hold after a restore[^]*restore --release/,
      );
    expect(requests()).toEqual(sentBefore);
    expect(new Set((await unfinished(weir)).map((row) => row["attempt_count"]))).toEqual(new Set([0]));

    for (const line of (await sh(weir, block("Audited change"))).trim().split("\n")) {
      const change = JSON.parse(line) as { method: string; resource: string; public?: boolean };
      if (change.method.endsWith("/DeleteTenantToken")) await cli(weir, "tenants", "revoke", change.resource);
      if (change.method.endsWith("/DeleteTenant"))
        await cli(weir, "tenants", "delete", change.resource, "--yes");
      if (change.public === false) await setPublic(change.resource, false);
    }
    expect(await sh(weir, block("weir audit"))).toMatch(/accounted for/);
    expect(await sh(weir, block("--release"))).not.toContain("WARNING");

    expect(await rejectionOf(whoami(revoked))).toMatchObject({ reason: "TOKEN_INVALID" });
    expect((await whoami(kept)).tenant!.name).toBe("tenants/acme");
    const ackIds = (await pull()).deliveries.map(({ ackId }) => ackId);
    expect(ackIds).toHaveLength(1);
    await operator.deliveries.ackDeliveries({ subscription: "subscriptions/jobs", ackIds });
    await untilSent(weir);
    expect(requests()).toEqual([
      ["after", "after", "before", "during", "for-gone", "for-gone", "held", "private", "private"],
      ["after", "after", "before", "during", "held"],
      [],
    ]);
    expect(new Set(orders.requests.map(({ headers }) => headers["webhook-id"])).size).toBe(6);
    const found = (await cli(weir, "search", "word")).trim().split("\n");
    expect(found.map((line) => JSON.parse(line).id)).toEqual([
      "held",
      "during",
      "private",
      "for-gone",
      "after",
      "before",
    ]);
    expect(await sh(weir, "weir status || true")).not.toContain("on hold");
  },
  240_000,
);
