/** @module-tag kafka */
import { Admin, kGetApi, UnsupportedApiError } from "@platformatic/kafka";
import { expect, test, vi } from "vitest";

import { readEnd, readLeadership } from "#event-log/kafka/platformatic/leaders.ts";
import { noteLogRanges } from "#postgres/consumers/log-partitions.ts";

import { watermarkTask } from "../../../workers/maintain/watermark.ts";
import { openBroker } from "../../support/kafka/broker.ts";
import { startOwnBroker } from "../../support/kafka/own-broker.ts";
import { eventRecords, openWorkerFixture } from "../../support/workers/fixture.ts";
import { patiently } from "./fixture.ts";
import { runWatch, testTruncation } from "./truncation.suite.ts";

testTruncation("the current Kafka", startOwnBroker);

test("a takeover that was given an outdated end is repeated, and does not fail the partition", async () => {
  await using fixture = await openWorkerFixture();
  const where = { topic: fixture.events, partition: 0 };
  const outdated = {
    ...(await fixture.broker.admin.logRanges(fixture.events)).get(0)!,
    committed: undefined,
  };
  await fixture.publish(...eventRecords(fixture, 3));
  await using worker = fixture.work();
  await expect.poll(() => fixture.checkpoint(0), patiently).toBe(3n);
  for (let tries = 0; tries < 3; tries += 1)
    await expect(worker.persist.assigned(where, outdated)).rejects.toThrow(
      "reported to end at 0, but ends at 3",
    );
  await fixture.publish(...eventRecords(fixture, 1));
  await expect.poll(() => fixture.checkpoint(0), patiently).toBe(4n);
});

test("the watermark waits until a new leader's log has been checked", async () => {
  await using fixture = await openWorkerFixture();
  await using broker = await openBroker(undefined, "platformatic");
  const { db, group, events: topic } = fixture;
  const range = (await broker.admin.logRanges(topic)).get(0)!;
  await noteLogRanges(db, topic, [[0, { ...range, leaderEpoch: range.leaderEpoch! + 1 }]]);
  async function isRaised(): Promise<boolean> {
    await watermarkTask({ db, admin: broker.admin, group, topic }).run(
      new Date(),
      new AbortController().signal,
    );
    return (await db.pool.query("select from consumer.watermark")).rowCount === 1;
  }
  expect(await isRaised()).toBe(false);
  await using _watch = runWatch({ ...broker, db, group, topic });
  await vi.waitUntil(isRaised, patiently);
});

test("the end is confirmed on a service that lacks OffsetForLeaderEpoch", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 3));
  const where = { topic: fixture.events, partition: 0 };
  const client = new Admin({ clientId: "test", bootstrapBrokers: [...fixture.broker.connection.brokers] });
  await using _closing = { [Symbol.asyncDispose]: () => client.close() };
  const getApi = client[kGetApi].bind(client);
  // The library's error if the brokers do not advertise a request.
  const asked = vi
    .spyOn(client, kGetApi)
    .mockImplementation((name, callback) =>
      name === "OffsetForLeaderEpoch" ? callback(new UnsupportedApiError(name)) : getApi(name, callback),
    );
  expect(await readEnd(client, where, await readLeadership(client, where), -1)).toEqual({
    end: 3n,
    leaderEpoch: 0,
  });
  expect(asked).toHaveBeenCalledWith("OffsetForLeaderEpoch", expect.anything());
});
