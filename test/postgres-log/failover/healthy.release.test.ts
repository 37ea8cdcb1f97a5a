import { expect, test, vi } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { runCli } from "../../support/cli/status.ts";
import { queryOnce } from "../../support/postgres/query.ts";
import { openTail } from "../../support/server/tailing.ts";
import { PATIENT, startCluster } from "../../support/postgres/cluster.ts";
import { countLosses, from, idsOf, named, OURS, startNode } from "./fixture.ts";

test("a restart, a crash and a switchover under load raise nothing, and tails get every event once", async () => {
  await using cluster = await startCluster();
  await using node = await startNode(cluster, { workers: true });
  await using tail = await openTail(node.clients, { filter: OURS });
  const first = tail.cursor;
  const [primary] = cluster.servers;
  const acknowledged: string[] = [];
  let isLoaded = true;
  const load = named("publisher", 4).map(async (publisher) => {
    for (let count = 0; isLoaded && count < 5_000; count += 1) {
      await node.publish([`${publisher}-${count}`], Stage.ACCEPTED);
      acknowledged.push(`${publisher}-${count}`);
    }
  });
  const received = [...(await tail.events(20))];
  const cursors: string[] = [];
  const faults = [
    () => primary!.stop().then(primary!.start),
    () => primary!.kill().then(primary!.start),
    // A clean shutdown sends the rest of the WAL to a standby that is connected.
    () => cluster.catchUp(1).then(() => cluster.promote("stop")),
  ];
  try {
    for (const fault of faults) {
      cursors.push(tail.cursor);
      await fault();
      received.push(...(await tail.events(acknowledged.length + 20 - received.length)));
    }
  } finally {
    isLoaded = false;
    await Promise.all(load);
  }

  received.push(...(await tail.events(acknowledged.length - received.length)));
  expect(idsOf(received)).toEqual(acknowledged.toSorted());
  for (const cursor of cursors) await (await openTail(node.clients, from(cursor)))[Symbol.asyncDispose]();
  await using resumed = await openTail(node.clients, from(first));
  expect(idsOf(await resumed.events(acknowledged.length))).toEqual(acknowledged.toSorted());
  await cluster.untilChecked(2);
  expect(await countLosses(cluster)).toBe(0);
  expect(await runCli(node.weir, "audit")).toMatchObject({ code: 0 });
}, 240_000);

test("a failover to a complete replica raises nothing, and nor does a read replica that lags behind it", async () => {
  await using cluster = await startCluster(2);
  await using node = await startNode(cluster, {
    serve: true,
    env: { WEIR_READ_DATABASE_URL: cluster.urlOf(2) },
  });
  await using tail = await openTail(node.clients, { filter: OURS });
  await node.publish(["a"]);
  await tail.events(1);
  await cluster.cutOff(2);
  await node.publish(["b"], Stage.ACCEPTED);
  const stored = () => queryOnce(cluster.url, "select from events.event where source = '/test/server'");
  await expect.poll(stored, PATIENT).toHaveLength(2);
  await cluster.catchUp(1);
  await cluster.promote();
  await node.publish(["c"], Stage.ACCEPTED);
  await cluster.untilChecked(1);
  expect(await node.search()).toEqual(["a"]);

  cluster.reconnect(2);
  expect(idsOf(await tail.events(2))).toEqual(["b", "c"]);
  expect(await countLosses(cluster)).toBe(0);
}, 180_000);

test("a write does not count as lost on a standby that lags, or once retention has deleted it", async () => {
  await using cluster = await startCluster();
  await using node = await startNode(cluster, { serve: true });
  await node.publish(["a"]);
  await cluster.cutOff(1);
  await node.publish(["b"]);
  cluster.route(1);
  await cluster.untilChecked(1);
  // A write on the standby would have failed.
  const failures = node.weir
    .log()
    .filter(({ message }) => String(message).startsWith("Checking for a failover"));
  expect.soft(JSON.stringify(failures)).not.toMatch(/read-only|recovery/);
  cluster.route(0);

  await queryOnce(cluster.url, "update event_log.batch set appended_at = now() - interval '30 days'");
  // A new worker applies the retention at once.
  await node.weir.startWorker();
  await vi.waitUntil(async () => (await queryOnce(cluster.url, "select from event_log.batch")).length === 0, {
    ...PATIENT,
    timeout: 90_000,
  });
  await cluster.untilChecked(2);
  expect(await countLosses(cluster)).toBe(0);
}, 240_000);
