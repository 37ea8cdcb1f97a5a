import { createRouterTransport } from "@connectrpc/connect";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

import { createWeirClient, IngestService, type Logger, type NewEvent } from "../../sdk/index.ts";
import { createOutbox, type OutboxEvent, recordEventStatement, type Transaction } from "../../sdk/outbox.ts";
import { createTestClient, createTestOutbox, runHandler } from "../../sdk/testing.ts";

const HAS_WARNED = Symbol.for("weir.hasWarnedOfBareId");
const EVENT = { source: "/shop", type: "t" };

let warnings: string[];
const newLogger = (): { logger: Logger } => ({ logger: { warn: (text) => warnings.push(text), error() {} } });
beforeEach(() => {
  warnings = [];
  Reflect.deleteProperty(globalThis, HAS_WARNED);
});
afterEach(() => void Reflect.set(globalThis, HAS_WARNED, true));

const receipt = { outcome: { case: "receipt" as const, value: { position: {}, acceptTime: {} } } };
const transport = createRouterTransport(({ rpc }) =>
  rpc(IngestService.method.batchCreateEvents, () => ({ results: [receipt] })),
);
const newClient = () => createWeirClient({ transport, ...newLogger() });
// The warning comes before the outbox looks at the transaction.
const noTransaction = undefined as unknown as Transaction;

describe.each<[string, (event: NewEvent) => unknown]>([
  ["publish", (event) => newClient().publish(event)],
  ["a publisher", (event) => newClient().publisher().publish(event)],
  ["the test client", (event) => createTestClient(newLogger()).publish(event)],
  ["record", (event) => Promise.allSettled([createOutbox(newLogger()).record(noTransaction, event)])],
  ["recordAll of the test outbox", (event) => createTestOutbox(newLogger()).recordAll(undefined, [event])],
  ["recordEventStatement", (event) => recordEventStatement(event as OutboxEvent, newLogger())],
])("%s", (_, send) => {
  test("warns of an id without a time once in a process, and names both remedies", async () => {
    await send({ ...EVENT, id: "1" });
    await send({ ...EVENT, id: "2" });
    expect(warnings).toEqual([expect.stringMatching(/a fixed time, or an idempotencyKey/)]);
  });

  test("does not warn without an id, or with a remedy", async () => {
    await send(EVENT);
    await send({ ...EVENT, id: "1", time: new Date() });
    await send({ ...EVENT, id: "1", idempotencyKey: "1" });
    await send({ ...EVENT, id: "1", extensions: { weiridempotencykey: "1" } });
    expect(warnings).toEqual([]);
  });
});

test("the event that a test gives to a handler gets no warning", async () => {
  await runHandler(() => {}, { ...EVENT, id: "1" }, newLogger());
  expect(warnings).toEqual([]);
});
