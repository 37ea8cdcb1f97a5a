import { expect, test } from "vitest";
import { z } from "zod";

import { createOutbox, recordEventStatement } from "../../sdk/outbox.ts";
import { createTestClient, createTestOutbox } from "../../sdk/testing.ts";

const EVENT = { type: "t", source: "/shop" };
const schemas = { paid: z.object({ cents: z.coerce.bigint() }) };

test.each([
  [{ extensions: { customerId: "7" } }, "customerId"],
  [{ tenant: "acme" }, 'Unknown key "tenant"'],
  [{ partitionKey: "7" }, 'Unknown key "partitionKey"'],
  [{ source: "my shop" }, "source"],
  [{ type: undefined }, "type"],
  [{ id: "" }, "id"],
  [{ subject: "a\nb" }, "subject"],
  [{ idempotencyKey: "" }, "idempotency key"],
  [{ datacontenttype: "json", data: "{}" }, "datacontenttype"],
  [{ time: new Date(0) }, "time must be between"],
  [{ data: "x".repeat(2 ** 20) }, "the option limits"],
  [{ type: "paid", data: { cents: "many" } }, "data.cents"],
])("an outbox rejects what publish rejects, before it uses the transaction (%#)", async (change, text) => {
  const event = { ...EVENT, ...change } as never;
  await expect(createTestClient({ schemas }).publish(event)).rejects.toBeInstanceOf(Error);
  const error = { name: "TypeError", message: expect.stringContaining(text) };
  for (const outbox of [createOutbox({ schemas }), createTestOutbox({ schemas })]) {
    await expect(outbox.record(null as never, event)).rejects.toMatchObject(error);
    await expect(outbox.recordAll(null as never, [event])).rejects.toMatchObject(error);
  }
  expect(() => recordEventStatement(event, { schemas })).toThrow(expect.objectContaining(error));
});

test("an outbox rejects wrong options, and a batch that is no array or too large", async () => {
  expect(() => createOutbox(schemas as never)).toThrow('Unknown key "paid"');
  expect(() => createOutbox({ limits: { size: 1 } as never })).toThrow('Unknown key "size"');
  const outbox = createTestOutbox();
  await expect(outbox.recordAll(null, EVENT as never)).rejects.toThrow("an array");
  const large = { ...EVENT, data: new Uint8Array(1_000_000) };
  await expect(
    outbox.recordAll(
      null,
      Array.from({ length: 68 }, () => large),
    ),
  ).rejects.toThrow("64 MiB");
  expect(outbox.recorded).toEqual([]);
});

test("a test outbox lists its events as a consumer would get them", async () => {
  const outbox = createTestOutbox({ schemas });
  const [first, ...others] = [1, 2, 3].map((cents) => ({ ...EVENT, type: "paid" as const, data: { cents } }));
  const names = [await outbox.record(null, first!), ...(await outbox.recordAll(null, others))];
  expect(outbox.recorded.map(({ name }) => name)).toEqual(names);
  expect(outbox.recorded.map(({ data }) => data.cents)).toEqual([1n, 2n, 3n]);
});

test("recordEventStatement takes the limits of your Weir", () => {
  const event = { ...EVENT, extensions: { note: "x".repeat(5_000) } };
  expect(() => recordEventStatement(event)).toThrow("the option limits");
  expect(recordEventStatement(event, { limits: { attributeValueBytes: 5_000 } }).values[6]).toContain("note");
});
