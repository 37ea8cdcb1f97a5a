import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { encodeRecord } from "#event-log/record.ts";

import { doctor, GREEN, problem, soon } from "../support/cli/faults.ts";
import { readRows, readStatus, runCli } from "../support/cli/status.ts";
import { type Broker, openBroker } from "../support/kafka/broker.ts";
import { limitReads } from "../support/kafka/quota.ts";
import { sketchEvent } from "../support/postgres/fixture.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { publish, sql } from "../support/server/poison.ts";
import { startWeir, type Weir } from "../support/weir.ts";

/** Defines the tests of what `weir status` says about Kafka. They share one Weir, whose topic the last test replaces. */
export function describeStatus(client: KafkaClientName): void {
  vi.setConfig({ testTimeout: 180_000 });
  const clientId = `weir-${randomBytes(4).toString("hex")}`;
  let weir: Weir;
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker();
    const env = { WEIR_KAFKA_CLIENT: client, WEIR_KAFKA_CLIENT_ID: clientId };
    weir = await startWeir({ workers: true, env });
    await untilConsuming(weir);
  });
  afterAll(async () => {
    await weir[Symbol.asyncDispose]();
    await broker[Symbol.asyncDispose]();
  });

  const problemOf = async (part: string) => (await readStatus(weir)).problems[part];
  const isStored = async (id: string) =>
    (await sql(weir, "select from events.event where id = $1", [id])).length === 1;

  /** Writes an event that was accepted ten minutes ago, so that no test has to wait for a minute. */
  async function publishOld(id: string, partition: number, bytes = 0): Promise<void> {
    const event = sketchEvent({ id, offset: 0n, data: randomBytes(bytes), acceptTime: Date.now() - 600_000 });
    await publish(weir, [{ ...encodeRecord(event, weir.topic, 3), partition }]);
  }

  async function stalled(): Promise<string | undefined> {
    await sql(weir, "update consumer.checkpoint set updated_at = now() - interval '10 minutes'");
    return problemOf("storing");
  }

  test("a compacted events topic is a problem while the setting lasts, and other settings are none", async () => {
    await broker.admin.changeTopic(weir.topic, {
      "cleanup.policy": "compact",
      "retention.bytes": "1000000000",
    });
    await expect
      .poll(() => readStatus(weir), soon)
      .toEqual({ code: 1, problems: { [`topics/${weir.topic}`]: expect.stringContaining("is compacted") } });
    await broker.admin.changeTopic(weir.topic, { "cleanup.policy": "delete" });
    await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
  });

  test("an event that is too large for the read quota is a problem that names the throttling", async () => {
    {
      await using _quota = await limitReads(weir.brokers, clientId, 50_000);
      await publishOld("large", 1, 800_000);
      await publishOld("small", 2);
      await expect.poll(() => isStored("small"), soon).toBe(true);
      expect(await stalled()).toMatch(
        /no progress is made in partition 1\. Kafka throttles .*consumer_byte_rate/,
      );
      expect((await readRows(weir))[`consumers/${weir.group}`]).toMatch(/lag: 1\b/);
    }
    await expect.poll(() => isStored("large"), soon).toBe(true);
    await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
  });

  test("a topic that comes back with too few partitions is a problem, until the remedies are applied", async () => {
    const [topic, settings] = [`Kafka topic ${weir.topic}`, `Kafka settings of ${weir.topic}`];
    await broker.recreateTopic(weir.topic, 1);
    await expect.poll(() => problemOf("events topic"), soon).toContain("recreated");
    for (const line of [`consumers restart ${weir.group} --to earliest --yes`, "audit --acknowledge-loss"])
      expect(await runCli(weir, ...line.split(" "))).toMatchObject({ code: 0 });
    expect(await problemOf(`topics/${weir.topic}`)).toContain("has 1 of the 3 partitions");
    expect(await doctor(weir, settings)).toMatchObject({
      ...problem("It has 1 partitions"),
      remedy: expect.stringContaining("WEIR_TOPIC_EVENTS_PARTITIONS=1"),
    });

    await weir.restartServer({ WEIR_TOPIC_EVENTS_PARTITIONS: "1" });
    await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
    expect((await readRows(weir))[`consumers/${weir.group}`]).toMatch(/^ok: .*lag: 0$/);
    expect(await doctor(weir, topic)).toMatchObject({ status: "ok" });
  });
}
