/** @module-tag kafka */
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Receipt, Stage } from "#gen/weir/v1/event_pb.ts";
import { type BatchCreateEventsResponse, type EventResult } from "#gen/weir/v1/ingest_pb.ts";

import { type WeirError } from "../../../sdk/rpc/error.ts";
import { readTopic } from "../../support/topic.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, PROTOCOLS, rejectionOf, statusRejectionOf } from "../../support/server/clients.ts";
import { sketch, type Sketch, toMessage } from "../../support/server/events.ts";

let weir: Weir;
/** Its producer's queue is smaller than a batch can be. */
let small: Weir;
let token: string;
const resources = new AsyncDisposableStack();
beforeAll(async () => {
  weir = resources.use(await startWeir());
  small = resources.use(
    await startWeir({ env: { WEIR_PRODUCER_QUEUE: "48", WEIR_PRODUCER_QUEUE_SIZE: "2MiB" } }),
  );
  token = await weir.token({ scope: "events.write", sub: "shop@example.com" });
});
afterAll(() => resources.disposeAsync());

/** The ids in the topic, in order for each key, and how often each id occurs. */
async function logOf(server: Weir): Promise<{ byKey: Map<string, string[]>; counts: Map<string, number> }> {
  const byKey = new Map<string, string[]>();
  const counts = new Map<string, number>();
  for (const { key, headers } of await readTopic(server.brokers, server.topic)) {
    const id = headers.find(([name]) => name === "ce_id")?.[1]?.toString() ?? "";
    const ids = byKey.get(String(key)) ?? [];
    ids.push(id);
    byKey.set(String(key), ids);
    counts.set(id, (counts.get(id) ?? 0) + 1);
  }
  return { byKey, counts };
}

function receiptOf({ outcome }: EventResult): Receipt {
  if (outcome.case !== "receipt") throw new Error(`Rejected: ${JSON.stringify(outcome.value?.message)}`);
  return outcome.value;
}

function rejectionAt({ results }: BatchCreateEventsResponse, index: number): WeirError {
  const outcome = results[index]?.outcome;
  if (outcome?.case !== "error") throw new Error(`Event ${index} was accepted.`);
  return statusRejectionOf(outcome.value);
}

/** Events that cycle through `keys` partition keys. */
function sketches(count: number, keys: number, source = "/batch"): Sketch[] {
  return Array.from({ length: count }, (_, index) => sketch({ source: `${source}/${index % keys}` }));
}

async function metric(name: string): Promise<number> {
  const page = await weir.metrics();
  return Number(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\d+)$`, "m").exec(page)?.[1] ?? 0);
}

describe.each(PROTOCOLS)("BatchCreateEvents by %s", (protocol) => {
  test("returns a result per index: a receipt, or the error that CreateEvent gives", async () => {
    const { ingest } = createClients(weir.baseUrl, token, protocol);
    const source = `/mixed/${protocol.replace(/\W/g, "-")}`;
    const bad = [{ id: "" }, { source: "a b", "a-b": "1" }, { id: "i".repeat(513) }, { time: undefined }];
    const events = [
      sketch({ source, partitionkey: "ö" }),
      ...bad.map((invalid) => sketch({ source, ...invalid })),
      sketch({ source, subject: "s" }),
    ].map(toMessage);
    const response = await ingest.batchCreateEvents({ events, waitFor: Stage.ACCEPTED });

    expect(response.results).toHaveLength(events.length);
    for (let index = 1; index <= bad.length; index += 1) {
      const unary = await rejectionOf(ingest.createEvent({ event: events[index]! }));
      expect(unary.violations.length).toBeGreaterThan(0);
      expect(rejectionAt(response, index)).toEqual(unary);
    }
    const [first, last] = [receiptOf(response.results[0]!), receiptOf(response.results.at(-1)!)];
    expect(first).toMatchObject({
      partitionKey: "ö",
      stage: Stage.ACCEPTED,
      position: { topic: weir.topic },
    });
    expect(last.partitionKey).toBe(`${source}#s`);
    const { counts } = await logOf(weir);
    expect(events.map(({ id }) => counts.get(id) ?? 0)).toEqual([1, 0, 0, 0, 0, 1]);
  });

  test("rejects a batch that is empty, has too many events, or is too large, before checking its events", async () => {
    const { ingest } = createClients(weir.baseUrl, token, protocol);
    const before = await logOf(weir);
    const empty = await rejectionOf(ingest.batchCreateEvents({ events: [] }));
    expect(empty).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_REQUEST" });
    expect(empty.violations.map(({ field }) => field)).toEqual(["events"]);

    const invalidEvent = toMessage(sketch({ id: "" }));
    const many = await rejectionOf(
      ingest.batchCreateEvents({ events: [...sketches(256, 3).map(toMessage), invalidEvent] }),
    );
    expect(many).toMatchObject({ code: Code.InvalidArgument, reason: "TOO_LARGE" });
    expect(many.metadata).toEqual({ limit: "256", actual: "257", unit: "events" });
    expect(many.violations.map(({ field }) => field)).toEqual(["events"]);

    const event = toMessage(sketch({ id: "large" }, "x".repeat(1_000_000)));
    const much = await rejectionOf(
      ingest.batchCreateEvents({ events: [...Array(9).fill(event), invalidEvent] }),
    );
    expect(much).toMatchObject({ code: Code.InvalidArgument, reason: "TOO_LARGE" });
    expect(much.metadata).toMatchObject({ limit: "8388608", unit: "bytes" });
    expect(Number(much.metadata["actual"])).toBeGreaterThan(9_000_000);
    expect(await logOf(weir)).toEqual(before);
  });

  test("rejects the whole batch for an unsupported stage", async () => {
    const { ingest } = createClients(weir.baseUrl, token, protocol);
    const call = ingest.batchCreateEvents({ events: [toMessage(sketch())], waitFor: Stage.DEAD_LETTERED });
    expect(await rejectionOf(call)).toMatchObject({ code: Code.Unimplemented, reason: "STAGE_UNSUPPORTED" });
    const none = await rejectionOf(ingest.batchCreateEvents({ events: [], waitFor: Stage.DEAD_LETTERED }));
    expect(none).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_REQUEST" });
    expect(none.violations.map(({ field }) => field)).toEqual(["events", "wait_for"]);
  });
});

test("a batch shares one produce request and keeps the order of each key", async () => {
  const { ingest } = createClients(weir.baseUrl, token, "gRPC");
  const events = sketches(256, 7, "/ordered").map(toMessage);
  const requests = await metric("weir_publish_batch_size_count");
  const { results } = await ingest.batchCreateEvents({ events });
  expect((await metric("weir_publish_batch_size_count")) - requests).toBe(1);
  expect(results.map((result) => receiptOf(result).name)).toEqual(
    events.map(({ id, source }) => `events/${encodeURIComponent(source)}:${id}`),
  );
  const { byKey } = await logOf(weir);
  for (let key = 0; key < 7; key += 1) {
    const sent = events.filter(({ source }) => source === `/ordered/${key}`).map(({ id }) => id);
    expect(byKey.get(`/ordered/${key}`)).toEqual(sent);
  }
});

test("a batch at the limits is accepted: 256 events and 8 MiB", async () => {
  const { ingest } = createClients(weir.baseUrl, token);
  const events = sketches(256, 5, "/much").map((each) => toMessage({ ...each, data: "x".repeat(32_000) }));
  const { results } = await ingest.batchCreateEvents({ events });
  expect(results.map((result) => receiptOf(result).stage)).toEqual(Array(256).fill(Stage.ACCEPTED));
});

test("an event that does not fit in the producer's queue holds back later events with its key, and no others", async () => {
  const { ingest } = createClients(small.baseUrl, await small.token());
  const large = "x".repeat(900_000);
  const events = [
    sketch({ source: "/a" }, large),
    sketch({ source: "/b" }, large),
    sketch({ source: "/a" }, large),
    sketch({ source: "/a", id: "" }),
    sketch({ source: "/a" }),
    sketch({ source: "/b" }),
    sketch({ source: "/a" }),
  ].map(toMessage);
  const response = await ingest.batchCreateEvents({ events });
  const rejected = { code: Code.Unavailable, reason: "PRODUCER_UNAVAILABLE", retryAfterMs: 1_000 };
  for (const index of [2, 4, 6]) {
    expect(rejectionAt(response, index)).toMatchObject({ ...rejected, metadata: { cause: "QUEUE_FULL" } });
  }
  expect(rejectionAt(response, 3)).toMatchObject({ reason: "INVALID_ATTRIBUTES" });
  const { byKey } = await logOf(small);
  const ids = (...indexes: number[]): string[] => indexes.map((index) => events[index]!.id);
  expect([byKey.get("/a"), byKey.get("/b")]).toEqual([ids(0), ids(1, 5)]);
});

test.each([
  ["overflowing the queue and retrying", 64, true],
  ["fitting in the queue", 256, false],
])("concurrent batches keep the order of each key: %s", async (_, size, isRejected) => {
  const busy = isRejected ? small : weir;
  const busyToken = await busy.token();
  const [senders, batches] = [4, 3];
  let rejections = 0;
  const send = async (sender: number): Promise<string[]> => {
    const { ingest } = createClients(busy.baseUrl, busyToken, "gRPC");
    const all = sketches(batches * size, 3, `/sender-${sender}`).map(toMessage);
    let rest = [...all];
    while (rest.length > 0) {
      const events = rest.slice(0, size);
      const response = await ingest.batchCreateEvents({ events });
      const again = events.filter((_, index) => {
        if (response.results[index]?.outcome.case === "receipt") return false;
        expect(rejectionAt(response, index)).toMatchObject({
          reason: "PRODUCER_UNAVAILABLE",
          metadata: { cause: "QUEUE_FULL" },
        });
        return true;
      });
      rejections += again.length;
      rest = [...again, ...rest.slice(size)];
    }
    return all.map(({ id }) => id);
  };
  const sent = (await Promise.all(Array.from({ length: senders }, (_, sender) => send(sender)))).flat();
  expect(rejections > 0).toBe(isRejected);
  const { byKey, counts } = await logOf(busy);
  expect(sent.filter((id) => counts.get(id) !== 1)).toEqual([]);
  const stored = [...byKey].filter(([key]) => key.startsWith("/sender-")).map(([, ids]) => ids);
  expect(stored.flat()).toHaveLength(sent.length);
  const indexOf = new Map(sent.map((id, index) => [id, index]));
  for (const ids of stored) {
    const indexes = ids.map((id) => indexOf.get(id)!);
    expect(indexes).toEqual(indexes.toSorted((a, b) => a - b));
  }
});
