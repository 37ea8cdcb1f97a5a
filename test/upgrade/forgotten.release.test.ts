/** @module-tag kafka */
import { readFileSync } from "node:fs";
import { Webhook } from "standardwebhooks";
import { expect, it } from "vitest";

import { RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { migrate } from "#event-store/setup.ts";

import { type Child } from "../../dev/process/child.ts";
import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { queryOnce } from "../faults/query.ts";
import { diagnose } from "../postgres/compatibility/diagnose.ts";
import { sketch, toMessage } from "../server/events.ts";
import { silentLogger } from "../support/logger.ts";
import { install } from "./installation.ts";
import { CURRENT } from "./released.ts";

const REJECTION = "Stop this process, and start the current version";
const SLOW = { timeout: 60_000 };

/** Waits until a worker has logged the database's rejection in a line that mentions `task`. */
function untilRejected(worker: Child, task: string): Promise<void> {
  const rejections = () =>
    readFileSync(worker.logFile, "utf8")
      .split("\n")
      .filter((line) => line.includes(REJECTION));
  return expect.poll(rejections, SLOW).toContainEqual(expect.stringContaining(task));
}

it.each(["0.1.0", "0.2.0"] as const)(
  "a forgotten worker of %s stores nothing, and a current one then stores what waited",
  async (version) => {
    await using installation = await install(version);
    const { released, databaseUrl, env } = installation;
    await using old = await startDeliveryFixture({ root: released.root, databaseUrl, env, workers: false });
    const worker = await old.weir.startWorker();
    const send = (id: string) => old.clients.ingest.createEvent({ event: toMessage(sketch({ id })) });
    const stored = async () =>
      (await queryOnce(databaseUrl, "select id from events.event order by id")).map(({ id }) => id);
    await send("before");
    await expect.poll(stored, SLOW).toEqual(["before"]);
    expect((await diagnose(databaseUrl))["PostgreSQL processes"]).toMatchObject({
      message: expect.stringContaining("before 0.3.0 is running") as string,
    });

    await migrate({ url: databaseUrl, logger: silentLogger });
    await send("later");
    await untilRejected(worker, "persist");
    await worker.stop();
    expect(await stored()).toEqual(["before"]);

    await old.weir.startWorker({}, CURRENT);
    await expect.poll(stored, SLOW).toEqual(["before", "later"]);
    expect(await queryOnce(databaseUrl, "select from consumer.dead_letter")).toEqual([]);
  },
  180_000,
);

it("a forgotten worker of 0.2.0 sends and recovers nothing, and a current one then does both", async () => {
  await using installation = await install("0.2.0");
  const { released, databaseUrl, env } = installation;
  await using receiver = await startReceiver();
  await using old = await startDeliveryFixture({ root: released.root, databaseUrl, env, workers: false });
  const { subscriptions, deliveries } = old.clients;
  const worker = await old.weir.startWorker();
  const hook = await old.webhook({ url: receiver.url, headers: { "X-Key": "key" } });
  await subscriptions.pauseSubscription({ name: hook.name });
  await hook.publish("pending");

  await migrate({ url: databaseUrl, logger: silentLogger });
  await untilRejected(worker, "due deliveries");
  await subscriptions.resumeSubscription({ name: hook.name });
  const everything = { mode: RecoveryMode.MISSING, since: { seconds: 1n }, dryRun: false };
  const { name } = (await deliveries.startRecovery({ subscription: hook.name, ...everything })).recovery!;
  const recovery = async () => (await deliveries.getRecovery({ name })).recovery!;
  await expect.poll(async () => (await recovery()).error, SLOW).toContain(REJECTION);
  await worker.stop();
  const restarted = await old.weir.startWorker();
  await untilRejected(restarted, "due deliveries");
  expect(receiver.requests).toEqual([]);

  await old.weir.startWorker({ WEIR_WORKER_ROLES: "deliver" }, CURRENT);
  await hook.until("pending", "DELIVERED");
  await expect.poll(async () => (await recovery()).state, SLOW).toBe(RecoveryState.COMPLETED);
  expect(receiver.requests).toMatchObject([{ headers: { "x-key": "key" } }]);
  const { body, headers } = receiver.requests[0]!;
  new Webhook(hook.secret).verify(body, headers as Record<string, string>);
}, 180_000);
