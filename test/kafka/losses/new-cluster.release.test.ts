/** @module-tag kafka */
import { expect, test } from "vitest";

import { GREEN } from "../../support/cli/faults.ts";
import { readStatus } from "../../support/cli/status.ts";
import { createTestDatabase } from "../../support/database.ts";
import { startOwnBroker } from "../../support/kafka/own-broker.ts";
import { startWeir } from "../../support/weir.ts";
import { operate, patiently } from "./fixture.ts";

test("the manual's move to a new, empty cluster keeps every event, and ends with a passing audit", async () => {
  await using database = await createTestDatabase();
  const names = {
    WEIR_TOPIC_EVENTS: "events",
    WEIR_TOPIC_DEAD_LETTERS: "letters",
    WEIR_PERSIST_GROUP: "persist",
  };
  const start = (brokers: string) =>
    startWeir({ brokers, databaseUrl: database.url, serve: true, env: names });
  const published = [];
  {
    await using oldCluster = await startOwnBroker();
    await using weir = await start(oldCluster.address);
    const { cli, group, publish, show } = operate(weir);
    published.push(...(await publish(5, 0)), ...(await publish(5, 1)));
    await expect.poll(async () => (await show()).lag, patiently).toBe(0n);
    expect(await cli("audit")).toMatchObject({ code: 0 });
    await group("stop");
  }
  await using newCluster = await startOwnBroker();
  await using weir = await start(newCluster.address);
  const { cli, group, publish, untilStored } = operate(weir);
  // Producers need not wait for the reset.
  published.push(...(await publish(7, 0)), ...(await publish(1, 2)));
  await group("restart", "--to", "earliest", "--yes");
  published.push(...(await publish(1, 1)));
  await untilStored(published);
  expect(await cli("audit", "--acknowledge-loss")).toMatchObject({ code: 0 });
  await expect.poll(() => readStatus(weir), patiently).toEqual(GREEN);
}, 300_000);
