import { expect, test } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { OnLag } from "#gen/weir/v1/tail_pb.ts";

import { holdRestored } from "../../../commands/restores/restore.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { queryOnce } from "../../support/postgres/query.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { openTail } from "../../support/server/tailing.ts";
import { PATIENT, startCluster } from "../../support/postgres/cluster.ts";
import { countLosses, from, idsOf, named, nextNews, OURS, startNode } from "./fixture.ts";

const [KEPT, LOST, LATER] = [named("kept", 2), named("lost", 5), named("later", 7)];
const EXPIRED = { reason: "CURSOR_EXPIRED" };

test("tails are told although no process that published has survived, and before any worker runs", async () => {
  await using cluster = await startCluster();
  await using publisher = await startNode(cluster, { serve: true });
  await using bystander = await startNode(cluster);
  await publisher.publish(KEPT);
  await cluster.cutOff(1);
  await using open = await openTail(bystander.clients, { filter: OURS, start: { case: "last", value: 100 } });
  await using ended = await openTail(publisher.clients, {
    filter: OURS,
    start: { case: "last", value: 100 },
  });
  // It keeps the lost events in the server's buffer.
  await using _other = await openTail(bystander.clients, { onLag: OnLag.SKIP });
  await publisher.publish(LOST);
  for (const tail of [open, ended]) await tail.events(KEPT.length + LOST.length);
  await publisher.weir.server.stop();
  await cluster.promote();

  expect(await rejectionOf(nextNews(open))).toMatchObject(EXPIRED);
  await using fresh = await openTail(bystander.clients, {
    filter: OURS,
    start: { case: "last", value: 100 },
  });
  await publisher.weir.restartServer();
  await publisher.publish(LATER);
  expect(idsOf(await fresh.events(KEPT.length + LATER.length))).toEqual([...KEPT, ...LATER]);

  // The cursor is still recognised after a further restart of the database.
  await cluster.servers[1]!.stop();
  await cluster.servers[1]!.start();
  await publisher.publish(["more"]);
  const expired = await rejectionOf(openTail(publisher.clients, from(ended.cursor)));
  expect(expired).toMatchObject(EXPIRED);
  await using resumed = await openTail(publisher.clients, from(expired.metadata["oldest_cursor"]!));
  expect(idsOf(await resumed.events(LATER.length + 1))).toEqual([...LATER, "more"]);
}, 180_000);

test("after `weir restore`, a tail that was catching up does not repeat the lost events", async () => {
  await using cluster = await startCluster();
  await using node = await startNode(cluster, { serve: true });
  await node.publish(KEPT);
  await cluster.cutOff(1);
  await node.publish(LOST);
  await using tail = await openTail(node.clients, {
    filter: OURS,
    onLag: OnLag.SKIP,
    start: { case: "last", value: 100 },
  });
  await tail.events(KEPT.length + LOST.length);
  // The restore is complete before Weir reaches the database.
  await cluster.promote("kill", async (url) => {
    await using db = openDatabase(url);
    await holdRestored(db, []);
  });
  await node.publish(LATER);

  expect(await nextNews(tail)).toMatchObject({ case: "gap" });
  expect(idsOf(await tail.events(KEPT.length + LATER.length))).toEqual([...KEPT, ...LATER]);
}, 180_000);

test("several publishers report one period, and report it again if a second failover loses that report", async () => {
  await using cluster = await startCluster(2);
  await using one = await startNode(cluster);
  await using other = await startNode(cluster);
  await one.publish(KEPT, Stage.ACCEPTED);
  await queryOnce(cluster.url, "update event_log.batch set appended_at = now() - interval '1 hour'");
  await cluster.cutOff(2);
  await cluster.cutOff(1);
  await one.publish(LOST.slice(0, 2), Stage.ACCEPTED);
  await other.publish(LOST.slice(2), Stage.ACCEPTED);
  await cluster.promote();
  await one.publish(LATER, Stage.ACCEPTED);
  await cluster.untilChecked(2);
  const minutesAgo =
    "select floor(extract(epoch from now() - since) / 60)::int as start from consumer.loss_period";
  expect(await queryOnce(cluster.url, minutesAgo)).toEqual([{ start: 61 }]);

  await cluster.promote();
  await cluster.untilChecked(2);
  expect(await countLosses(cluster)).toBe(1);
}, 180_000);

test("a loss raises the alert and the gauge", async () => {
  await using cluster = await startCluster();
  await using serve = await startNode(cluster, { serve: true });
  await serve.publish(KEPT);
  await cluster.cutOff(1);
  await serve.publish(LOST);
  await cluster.promote();
  await expect.poll(() => countLosses(cluster), PATIENT).toBe(1);

  const metrics = () => serve.weir.metrics();
  await expect.poll(metrics, PATIENT).toMatch(/^weir_losses_unacknowledged\{.*\} 1$/m);
  const alerts = "select from events.event where convert_from(data, 'UTF8') like '%EVENTS_MAY_BE_LOST%'";
  await expect
    .poll(() => queryOnce(cluster.url, alerts), { timeout: 180_000, interval: 1_000 })
    .toHaveLength(1);
}, 300_000);

test("an outbox in Weir's own database publishes its lost events again, so nothing is reported", async () => {
  await using cluster = await startCluster();
  // It creates the topics.
  await (await startNode(cluster, { serve: true }))[Symbol.asyncDispose]();
  await queryOnce(cluster.url, OUTBOX_INSTALL_SQL);
  for (const id of LOST)
    await queryOnce(
      cluster.url,
      `select weir.record_event('order.placed', '/test/server', '{}', null, '${id}')`,
    );
  await cluster.cutOff(1);
  await using node = await startNode(cluster, { serve: true, env: { WEIR_OUTBOXES: `own=${cluster.url}` } });
  await expect.poll(() => node.search(), PATIENT).toEqual(LOST);
  await cluster.promote();
  await expect.poll(() => node.search(), PATIENT).toEqual(LOST);
  await cluster.untilChecked(1);
  expect(await countLosses(cluster)).toBe(0);
}, 180_000);
