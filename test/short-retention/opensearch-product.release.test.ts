/** @module-tag kafka */
import { tmpdir } from "node:os";
import { describe, expect, test } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

import { startCommand } from "../support/cli/command.ts";
import { readStatus, runCli } from "../support/cli/status.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { rewind } from "../support/erasures/fixture.ts";
import { createTestCluster } from "../support/opensearch.ts";
import { shortRule } from "../support/retention.ts";
import { createStoreDatabase, maintain, noonOf, storedEvents } from "../support/short-retention.ts";
import { describeReports } from "./reports.suite.ts";

const soon = { timeout: 60_000, interval: 200 };

describe("on OpenSearch", () => {
  describeReports(createTestCluster);
});

test("a worker deletes nothing until the operator confirms, and then keeps only what a delivery needs, also after a rewind", async () => {
  await using cluster = await createTestCluster();
  await using database = await createStoreDatabase(cluster);
  const { db, url } = database;
  await maintain(db, shortRule(7, "/api"), noonOf(2), { cluster });
  await using receiver = await startReceiver();
  const env = { ...cluster.env, WEIR_TIME_BEHIND: "200d", WEIR_RETENTION_GRACE: "0s" };
  await using fixture = await startDeliveryFixture({ databaseUrl: url, workers: false, env });
  const { weir, clients } = fixture;
  await weir.startWorker({ WEIR_WORKER_ROLES: "persist,deliver" });
  const hook = await fixture.webhook({ url: receiver.url }, { filter: "type = reading" });
  const queue = await fixture.pull({}, { filter: "id = api" });
  const old = { type: "reading", time: new Date(noonOf(2)).toISOString() };
  await hook.publish({ ...old, id: "api", source: "/api" }, { ...old, id: "order", source: "/orders" });
  const states = async () => (await hook.deliveries()).map(({ state }) => state);
  await expect.poll(states, soon).toEqual([DeliveryState.DELIVERED, DeliveryState.DELIVERED]);

  await confirmRule(db, KEEP_FOREVER);
  const rule = { WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: "/api" };
  await weir.startWorker({ WEIR_WORKER_ROLES: "maintain", ...rule });
  await expect
    .poll(async () => (await readStatus(weir)).problems["retention"], soon)
    .toContain("retention confirm");
  await expect.poll(() => listShortParts(db), soon).toHaveLength(1);
  const ids = async () => [...(await storedEvents(db, cluster)).keys()];
  expect(await ids()).toEqual(["api", "order"]);

  const options = { cwd: tmpdir(), env: { ...cluster.env, ...rule, WEIR_DATABASE_URL: url } };
  expect(await startCommand(["retention", "confirm", "--yes"], options).ended).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/Stored events of \/api: 1 .* would delete 1 \(.*\) of them/),
  });
  await expect.poll(ids, soon).toEqual(["order"]);
  await expect.poll(states, soon).toEqual([DeliveryState.DELIVERED]);
  await hook.publish({ id: "new", source: "/api" });
  expect((await runCli(weir, "where", "/api", "new")).stdout).toContain("The short retention applies");

  await rewind(clients);
  expect(await ids()).toEqual(["new", "order"]);
  expect((await runCli(weir, "audit")).code).toBe(0);
  const { deliveries } = await clients.deliveries.pullDeliveries({ subscription: queue.name });
  expect(deliveries.map(({ event }) => event!.cloudEvent!.id)).toEqual(["api"]);
  expect(receiver.eventIds().toSorted()).toEqual(["api", "order"]);
}, 240_000);
