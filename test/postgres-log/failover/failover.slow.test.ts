import { expect, test } from "vitest";

import { OnLag } from "#gen/weir/v1/tail_pb.ts";

import { runCli, readStatus } from "../../support/cli/status.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { openTail } from "../../support/server/tailing.ts";
import { PATIENT, startCluster } from "../../support/postgres/cluster.ts";
import { countLosses, from, idsOf, named, nextNews, OURS, startNode } from "./fixture.ts";

const [KEPT, LOST, LATER] = [named("kept", 2), named("lost", 5), named("later", 7)];

test("a failover that loses events is reported until it is acknowledged, and tails continue where the loss began", async () => {
  await using cluster = await startCluster(2);
  await using node = await startNode(cluster, { serve: true });
  const { weir, clients } = node;
  await using strict = await openTail(clients, { filter: OURS });
  await using skipping = await openTail(clients, { filter: OURS, onLag: OnLag.SKIP });

  // A switchover loses nothing, so it disturbs no tail and raises no problem.
  await node.publish(KEPT.slice(0, 1));
  await cluster.catchUp(1);
  await cluster.promote("stop");
  await node.publish(KEPT.slice(1));
  for (const tail of [strict, skipping]) expect(idsOf(await tail.events(2))).toEqual(KEPT);
  const beforeLoss = strict.cursor;
  await cluster.untilChecked(1);
  expect(await countLosses(cluster)).toBe(0);

  await cluster.cutOff(2);
  const firstLostAt = Date.now();
  await node.publish(LOST);
  const lastLostAt = Date.now();
  for (const tail of [strict, skipping]) await tail.events(LOST.length);
  const afterLoss = strict.cursor;
  await cluster.promote();
  await node.publish(LATER);

  const expired = await rejectionOf(nextNews(strict));
  expect(expired).toMatchObject({ reason: "CURSOR_EXPIRED", message: expect.stringContaining("failover") });
  expect(await nextNews(skipping)).toMatchObject({ case: "gap", value: { reason: "EXPIRED" } });
  expect(idsOf(await skipping.events(LATER.length))).toEqual(LATER);
  expect(await rejectionOf(openTail(clients, from(afterLoss)))).toMatchObject({ reason: "CURSOR_EXPIRED" });
  for (const cursor of [beforeLoss, expired.metadata["oldest_cursor"]!]) {
    await using resumed = await openTail(clients, from(cursor));
    expect(idsOf(await resumed.events(LATER.length))).toEqual(LATER);
  }
  {
    await using fresh = await openTail(clients, { filter: OURS, start: { case: "last", value: 100 } });
    expect(await node.search()).toEqual([...KEPT, ...LATER]);
    expect(idsOf(await fresh.events(KEPT.length + LATER.length))).toEqual([...KEPT, ...LATER]);
  }

  await expect.poll(() => countLosses(cluster), PATIENT).toBe(1);
  expect((await readStatus(weir)).problems["events topic"]).toMatch(
    /lost its newest records in a failover.*audit --acknowledge-loss/,
  );
  const audit = await runCli(weir, "audit", "--json");
  expect(audit.code).toBe(1);
  const [period] = (JSON.parse(audit.stdout) as { lossPeriods: Record<string, string | null>[] }).lossPeriods;
  expect(Date.parse(period!["startTime"] ?? "1970")).toBeLessThan(firstLostAt);
  expect(Date.parse(period!["endTime"]!)).toBeGreaterThan(lastLostAt);
  const { stderr } = await runCli(weir, "where", "/test/server", LOST[0]!);
  expect(stderr).toContain("It may have been lost");
  expect(stderr).not.toContain("have been consumed");
  const logged = weir.log().filter(({ message }) => String(message).includes("lost acknowledged events"));
  expect(logged).toMatchObject([{ level: "error" }]);

  expect(await runCli(weir, "audit", "--acknowledge-loss")).toMatchObject({ code: 0 });
  await cluster.untilChecked(1);
  expect(await runCli(weir, "audit")).toMatchObject({ code: 0 });
  expect((await readStatus(weir)).problems["events topic"]).toBeUndefined();
}, 120_000);
