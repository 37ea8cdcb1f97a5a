import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type Event } from "#gen/weir/v1/event_pb.ts";

import {
  type CloudEvent,
  cloudEvent,
  createWeirClient,
  formatCloudEvent,
  parseCloudEvent,
  Stage,
  type WeirClient,
} from "../../sdk/node.ts";
import { createWeirAdminClient } from "../../sdk/admin.ts";
import { createTestOutbox } from "../../sdk/testing.ts";
import { enterNewFolder, runWithEnv } from "../support/cli/command.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// An exported event carries its derived key. With an edited time, it must not pass for a retry of that event.

let weir: Weir;
let client: WeirClient;
beforeAll(async () => {
  weir = await startWeir({ serve: true });
  client = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
});
afterAll(() => weir[Symbol.asyncDispose]());

/** Sends a stored event again, with this time. */
type Send = (stored: Event, time: string) => Promise<unknown>;

const lineOf = (stored: Event, time: string): string =>
  JSON.stringify({ ...JSON.parse(formatCloudEvent(stored)), time });

function initOf(stored: Event, time: string) {
  const { id, source, type, weiridempotencykey } = JSON.parse(formatCloudEvent(stored));
  return { id, source, type, time, extensions: { weiridempotencykey: String(weiridempotencykey) } };
}

async function run(args: readonly string[]): Promise<void> {
  const { code, stderr } = await runWithEnv({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() }, args);
  expect({ code, stderr }).toMatchObject({ code: 0 });
}

const WAYS: Readonly<Record<string, Send>> = {
  "weir send": (stored, time) => {
    enterNewFolder();
    writeFileSync("export.ndjson", `${lineOf(stored, time)}\n`);
    return run(["send", "export.ndjson"]);
  },
  "weir publish": (stored, time) => {
    const { id, source, type, extensions } = initOf(stored, time);
    const key = `weiridempotencykey=${extensions.weiridempotencykey}`;
    return run(["publish", "--source", source, "--type", type, "--id", id, "--time", time, "--ext", key]);
  },
  "POST /v1/events": async (stored, time) => {
    const headers = {
      authorization: `Bearer ${await weir.token()}`,
      "content-type": "application/cloudevents+json",
    };
    const response = await fetch(`${weir.baseUrl}/v1/events`, {
      method: "POST",
      headers,
      body: lineOf(stored, time),
    });
    expect(await response.json()).toHaveProperty("receipt");
  },
  publish: (stored, time) => client.publish(initOf(stored, time)),
  "a publisher, as the stored message": async ({ cloudEvent: message }, time) => {
    const attr = { case: "ceTimestamp", value: timestampFromMs(Date.parse(time)) } as const;
    const attributes = { ...message!.attributes, time: { ...message!.attributes["time"]!, attr } };
    const edited: CloudEvent = { ...message!, attributes };
    await using publisher = client.publisher();
    await publisher.publish(edited);
  },
  "CreateEvent, from cloudEvent": (stored, time) =>
    client.ingest.createEvent({ event: cloudEvent(initOf(stored, time)) }),
  "BatchCreateEvents, from parseCloudEvent": (stored, time) =>
    client.ingest.batchCreateEvents({ events: [parseCloudEvent(lineOf(stored, time)).event!] }),
};

/** Publishes an event without a time, so that it gets a derived key, and returns it as stored. */
async function storeWithDerivedKey(source: string): Promise<Event> {
  const { name } = await client.publish({ source, type: "paid", id: "order-17" });
  await client.search.waitForEvent({ name, stage: Stage.STORED });
  return (await client.search.getEvent({ name })).event!;
}

/** The details of a source's dead letters, once everything that was sent to its partition has been processed. */
async function deadLettersOf(source: string): Promise<string[]> {
  const last = cloudEvent({ source, type: "last", id: randomUUID(), time: new Date() });
  await client.ingest.createEvent({ event: last, waitFor: Stage.STORED });
  const admin = createWeirAdminClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
  const { deadLetters } = await admin.deadLetters.listDeadLetters({ filter: `source = "${source}"` });
  return deadLetters.map(({ detail }) => detail);
}

test.each(Object.keys(WAYS))(
  "through %s, an unedited copy is a duplicate, and one with another time is a conflict",
  async (way) => {
    const source = `/${randomUUID()}`;
    const stored = await storeWithDerivedKey(source);
    await WAYS[way]!(stored, stored.timeText);
    expect(await deadLettersOf(source)).toEqual([]);

    await WAYS[way]!(stored, new Date(Date.parse(stored.timeText) + 1_000).toISOString());
    await expect.poll(() => deadLettersOf(source)).toEqual([expect.stringContaining("has another time")]);
  },
);

test("retries without a time stay duplicates, also of an event that was imported", async () => {
  const source = `/${randomUUID()}`;
  const exported = await storeWithDerivedKey("/elsewhere");
  const time = new Date(Date.now() - 60_000).toISOString();
  await client.publish({ ...initOf(exported, time), source });

  const retry = { source, type: "paid", id: "order-17" };
  await client.publish(retry);
  await run(["publish", "--source", source, "--type", "paid", "--id", "order-17"]);
  await using publisher = client.publisher();
  await publisher.publish(retry);
  const cancelled = await publisher.publish(retry, { signal: AbortSignal.abort() }).catch((error) => error);
  await publisher.publish(cancelled.event);

  expect(await deadLettersOf(source)).toEqual([]);
  const { events } = await client.search.searchEvents({ filter: `source = "${source}" type = paid` });
  expect(events).toHaveLength(1);
});

test("an outbox leaves out a copied key, so that an event with another time is stored", async () => {
  const stored = await storeWithDerivedKey(`/${randomUUID()}`);
  const outbox = createTestOutbox();
  const { time, ...timeless } = initOf(stored, stored.timeText);
  await outbox.record(null, { ...timeless, time });
  await outbox.record(null, timeless);
  expect(outbox.recorded.map(({ extensions }) => extensions)).toEqual([{}, timeless.extensions]);
});
