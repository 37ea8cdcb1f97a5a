import { pino } from "pino";
import { expect, test } from "vitest";
import { z } from "zod";
import { cloudEvent, createWeirClient } from "../../sdk/index.ts";
import { createOutbox, recordEventStatement } from "../../sdk/outbox.ts";
import { createTestClient, createTestOutbox, signWebhook } from "../../sdk/testing.ts";
import { verifyWebhook } from "../../sdk/webhook.ts";
import { compileProtos } from "../support/event-types/order.ts";

const EVENT = { id: "1", source: "/shop", type: "t", time: new Date() };
const LOSSY = { ...EVENT, data: { tags: [] } };
const secret = `whsec_${btoa("s".repeat(32))}`;
const fetch = async (): Promise<Response> => new Response(null, { status: 403 });
const client = { baseUrl: "http://127.0.0.1", token: "unused", fetch };

function createPino() {
  const lines: { level: number; msg: string }[] = [];
  return { lines, logger: pino({}, { write: (line) => void lines.push(JSON.parse(line)) }) };
}

test("a pino logger fits, and gets a warning once and as it is", async () => {
  const { lines, logger } = createPino();
  const options = { logger, schemas: { "%s": z.object({}) } };
  for (const _ of [1, 2]) await createTestClient(options as object).publish({ ...LOSSY, type: "%s" });
  expect(lines).toMatchObject([
    { level: 40, msg: expect.stringContaining('Weir: in events of type "%s", ') },
  ]);
});

test.each<[string, (options: object) => unknown]>([
  [
    "a client",
    (options) =>
      createWeirClient({ ...client, ...options })
        .publish(LOSSY)
        .catch(() => {}),
  ],
  ["a test client", (options) => createTestClient(options).publish(LOSSY)],
  ["a publisher", (options) => createTestClient(options).publisher().publish(LOSSY)],
  [
    "an outbox",
    (options) =>
      createOutbox(options)
        .record({} as never, LOSSY)
        .catch(() => {}),
  ],
  ["a test outbox", (options) => createTestOutbox(options).record(null, LOSSY)],
  ["cloudEvent", (options) => cloudEvent(LOSSY, options)],
  ["recordEventStatement", (options) => recordEventStatement(LOSSY, options)],
])("%s checks the logger, and tells it what is left out", async (_, use) => {
  expect(() => use({ logger: { warn() {} } })).toThrow("logger must have the methods warn and error");
  const { lines, logger } = createPino();
  await use({ logger, schemas: { t: z.object({}) } });
  expect(lines).toMatchObject([{ msg: expect.stringContaining("data.tags is left out") }]);
});

test("verifyWebhook sends the logger what it may misread", async () => {
  const { lines, logger } = createPino();
  const Bill = compileProtos({
    "bill.proto": 'syntax = "proto3"; message Bill { int32 cents = 1; }',
  }).getMessage("Bill")!;
  const request = await signWebhook({ ...EVENT, data: { amount: 1 } }, { secret });
  await verifyWebhook(request, { secret, schemas: { t: Bill }, logger });
  expect(lines).toMatchObject([{ msg: expect.stringContaining("may be misread. data.cents") }]);
});
