/** @module-tag both-logs */
import { expect, test } from "vitest";

import { openTail, positionOf, useTails } from "../../support/server/tailing.ts";

const suite = useTails();

test("open and resumed tails follow a partition that was added after the server started", async () => {
  await using open = await openTail(suite.clients);
  const { cursor } = open;
  await suite.store({ partition: 5 });
  expect((await open.events(1)).map(positionOf)).toEqual(["5:0"]);
  await using resumed = await openTail(suite.clients, { start: { case: "cursor", value: cursor } });
  expect((await resumed.events(1)).map(positionOf)).toEqual(["5:0"]);
});

test("a tail that is catching up waits for events that the database lost in a failover", async () => {
  const first = await openTail(suite.clients);
  const { cursor } = first;
  await first[Symbol.asyncDispose]();
  await expect.poll(() => suite.metric("weir_streams_active")).toBe(0);
  await suite.store({}, {}, {});
  // Keeps the server's position at offset 3.
  await using _live = await openTail(suite.clients);
  await suite.db.pool.query(
    `with lost as (delete from events.event where partition = 0 and "offset" >= 1)
    update consumer.checkpoint set next_offset = 1, high_water = 1 where partition = 0`,
  );

  await using resumed = await openTail(suite.clients, {
    start: { case: "cursor", value: cursor },
    heartbeatInterval: { seconds: 1n },
  });
  expect((await resumed.events(1)).map(positionOf)).toEqual(["0:0"]);
  await resumed.heartbeat();
  await suite.store({ offset: 1n }, { offset: 2n });
  expect((await resumed.events(2)).map(positionOf)).toEqual(["0:1", "0:2"]);
});
