/** @module-tag kafka */
import { expect, test, vi } from "vitest";

import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { deleteTopics } from "../support/topic.ts";
import { doctor, GREEN, problem, soon } from "../support/cli/faults.ts";
import { readStatus, runCli } from "../support/cli/status.ts";

vi.setConfig({ testTimeout: 180_000 });

test("a deleted topic is a problem with a period, until the operator acknowledges the loss", async () => {
  await using broker = await openBroker();
  await using fixture = await startDeliveryFixture();
  const { weir } = fixture;
  await untilConsuming(weir);
  const source = await fixture.pull();
  await source.publish("stored");
  const watermark = () => queryOnce(weir.databaseUrl, "select from consumer.watermark");
  await expect.poll(watermark, soon).toHaveLength(1);
  const check = `Kafka topic ${weir.topic}`;
  expect(await doctor(weir, check)).toMatchObject({ status: "ok" });
  const { group } = weir;
  await runCli(weir, "consumers", "stop", group);
  const unstoredAt = Date.now();

  await deleteTopics(weir.brokers, [weir.topic]);
  const detail = async () => (await readStatus(weir)).problems["events topic"];
  await expect.poll(detail, soon).toMatch(/was deleted. Events that were accepted after 20\S+ may be lost/);
  await expect
    .poll(async () => (await readStatus(weir)).problems["kafka"], soon)
    .toMatch(/^Kafka cannot be used\. .*New events are refused/);
  expect(await doctor(weir, check)).toMatchObject(problem("It was deleted"));
  expect(await runCli(weir, "audit")).toMatchObject({ code: 3, stderr: expect.stringMatching(/not exist/) });

  await broker.admin.createTopic({ name: weir.topic, partitions: 3, replication: 1, config: {} });
  await expect.poll(detail, soon).toContain("was recreated or truncated");
  expect(await doctor(weir, check)).toMatchObject(problem("It was recreated"));
  expect(await runCli(weir, "audit", "--acknowledge-loss")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/accepted from 20\S+ until now may be lost/),
  });

  expect(await runCli(weir, "consumers", "restart", group, "--to", "earliest", "--yes")).toMatchObject({
    code: 0,
  });
  expect(await detail()).toContain("audit --acknowledge-loss");
  const audit = await runCli(weir, "audit", "--json");
  const { lossPeriods } = JSON.parse(audit.stdout) as { lossPeriods: Record<string, string>[] };
  expect({ code: audit.code, lossPeriods }).toMatchObject({
    code: 1,
    lossPeriods: [{ acknowledgeTime: null }],
  });
  expect(Date.parse(lossPeriods[0]!["startTime"]!)).toBeLessThan(unstoredAt);
  expect(Date.parse(lossPeriods[0]!["endTime"]!)).toBeGreaterThan(unstoredAt);

  expect(await runCli(weir, "audit", "--acknowledge-loss")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/may be lost \(acknowledged at .*\nEvery offset of the current log is/),
  });
  await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);

  await deleteTopics(weir.brokers, [weir.deadLetterTopic]);
  await expect
    .poll(() => doctor(weir, `Kafka topic ${weir.deadLetterTopic}`), soon)
    .toMatchObject(problem("its dead letters are lost"));
});
