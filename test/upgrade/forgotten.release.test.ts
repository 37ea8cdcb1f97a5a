/** @module-tag kafka */
import { readFileSync } from "node:fs";
import { Webhook } from "standardwebhooks";
import { expect, it } from "vitest";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { migrate } from "#event-store/setup.ts";
import { MINIMUM } from "#postgres/db/version-gate.ts";

import { type Child } from "../../dev/process/child.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { diagnose } from "../support/postgres/diagnose.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { silentLogger } from "../support/logger.ts";
import { hasHistory } from "../support/repository.ts";
import { install } from "./installation.ts";
import { CURRENT, isAtLeast, VERSIONS } from "../support/programs/released.ts";

/** The database rejects an old release's statement by its minimum version, unless the statement names a column that is gone. */
const REJECTION = /Stop this process, and start the current version|column .* does not exist/;
const UNSUPPORTED = VERSIONS.filter((version) => !isAtLeast(version, MINIMUM.version));
/** The releases that do not read the minimum version, so that the database has to reject their work. */
const UNAWARE = VERSIONS.filter((version) => !isAtLeast(version, "0.6.0"));
const SLOW = { timeout: 60_000 };

/** Waits until a worker has logged the database's rejection in a line that mentions `task`. */
function untilRejected(worker: Child, task: string): Promise<void> {
  const rejections = () =>
    readFileSync(worker.logFile, "utf8")
      .split("\n")
      .filter((line) => REJECTION.test(line));
  return expect.poll(rejections, SLOW).toContainEqual(expect.stringContaining(task));
}

it.runIf(hasHistory()).each(UNSUPPORTED.slice(UNAWARE.length))(
  "%s prevents the migration, and exits if it starts afterwards",
  async (version) => {
    await using installation = await install(version);
    const { released, databaseUrl, env } = installation;
    const options = { root: released.root, databaseUrl, env, workers: false };
    const upgrade = () => migrate({ url: databaseUrl, logger: silentLogger });
    await using old = await startDeliveryFixture(options);
    await expect(upgrade()).rejects.toThrow(`before ${MINIMUM.version} is running: a server at `);

    await old.weir.server.stop();
    await upgrade();
    const tooOld = `needs ${MINIMUM.version} or newer`;
    const worker = await old.weir.startWorker();
    await worker.exited;
    expect(readFileSync(worker.logFile, "utf8")).toContain(tooOld);
    await expect(startDeliveryFixture(options)).rejects.toThrow(tooOld);
  },
  180_000,
);

it.runIf(hasHistory()).each(UNAWARE)(
  "%s prevents the migration, and its worker stores nothing if it starts afterwards",
  async (version) => {
    await using installation = await install(version);
    const { released, databaseUrl, env } = installation;
    const options = { root: released.root, databaseUrl, env, workers: false };
    const stored = async () =>
      (await queryOnce(databaseUrl, "select id from events.event order by id")).map(({ id }) => id);
    await using old = await startDeliveryFixture(options);
    const send = (id: string) => old.clients.ingest.createEvent({ event: toMessage(sketch({ id })) });
    const worker = await old.weir.startWorker();
    await send("before");
    await expect.poll(stored, SLOW).toEqual(["before"]);
    const running = new RegExp(`before ${MINIMUM.version} is running: a server at .*, a worker at `);
    expect((await diagnose(databaseUrl))["PostgreSQL processes"]).toMatchObject({
      status: "problem",
      message: expect.stringMatching(running) as string,
    });
    await expect(migrate({ url: databaseUrl, logger: silentLogger })).rejects.toThrow(running);

    await worker.stop();
    await send("later");
    await old.weir.server.stop();
    await migrate({ url: databaseUrl, logger: silentLogger });
    const restarted = await old.weir.startWorker();
    await untilRejected(restarted, "persist");
    await restarted.stop();
    expect(await stored()).toEqual(["before"]);

    await old.weir.startWorker({}, CURRENT);
    await expect.poll(stored, SLOW).toEqual(["before", "later"]);
    expect(await queryOnce(databaseUrl, "select from consumer.dead_letter")).toEqual([]);
  },
  180_000,
);

// 0.1.0 has no subscriptions.
it.runIf(hasHistory()).each(UNAWARE.slice(1))(
  "a worker of %s sends, recovers and erases nothing, and a current one then sends its webhook",
  async (version) => {
    await using installation = await install(version);
    const { released, databaseUrl, env } = installation;
    await using receiver = await startReceiver();
    await using old = await startDeliveryFixture({ root: released.root, databaseUrl, env, workers: false });
    const storing = await old.weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
    // 0.3.0 stores a webhook of this format differently.
    const format = version === "0.3.0" ? WebhookFormat.JSON : WebhookFormat.UNSPECIFIED;
    const hook = await old.webhook({ url: receiver.url, format, headers: { "X-Key": "key" } });
    await hook.publish("pending");
    await Promise.all([storing.stop(), old.weir.server.stop()]);
    await migrate({ url: databaseUrl, logger: silentLogger });

    await using current = await startDeliveryFixture({ databaseUrl, env, workers: false });
    const { deliveries, erasures } = current.clients;
    const everything = { mode: RecoveryMode.MISSING, since: { seconds: 1n }, dryRun: false };
    const { recovery } = await deliveries.recoverDeliveries({ subscription: hook.name, ...everything });
    await erasures.startErasure({
      filter: "id = other",
      reason: "test",
      dryRun: false,
      cancelDeliveries: true,
    });
    const worker = await old.weir.startWorker({ WEIR_WORKER_ROLES: "deliver,maintain" });
    await untilRejected(worker, "due deliveries");
    await expect
      .poll(async () => (await deliveries.getRecovery({ name: recovery!.name })).recovery!.error, SLOW)
      .toMatch(REJECTION);
    if (isAtLeast(version, "0.3.0")) await untilRejected(worker, "eras");
    expect(receiver.requests).toEqual([]);

    await worker.stop();
    await current.weir.startWorker();
    await untilCompleted(current.clients, recovery!);
    await expect.poll(() => receiver.requests, SLOW).toMatchObject([{ headers: { "x-key": "key" } }]);
    const { body, headers } = receiver.requests[0]!;
    new Webhook(hook.secret).verify(body, headers as Record<string, string>);
  },
  180_000,
);
