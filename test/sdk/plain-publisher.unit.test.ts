import { createRouterTransport } from "@connectrpc/connect";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import {
  attributeOf,
  cloudEvent,
  createWeirClient,
  IngestService,
  type PublishError,
  type Publisher,
} from "../../sdk/index.ts";
import { createTestClient } from "../../sdk/testing.ts";

const schemas = { paid: z.object({ cents: z.coerce.bigint<bigint>() }) };
const PAID = { source: "/shop", type: "paid", data: { cents: 5n } } as const;
const UUID = expect.stringMatching(/^[\da-f-]{36}$/);

function realClient() {
  const published: object[] = [];
  const transport = createRouterTransport(({ rpc }) =>
    rpc(IngestService.method.batchCreateEvents, ({ events }) => ({
      results: events.map((event) => {
        published.push({ id: event.id, time: attributeOf(event, "time"), dataJson: event.data.value });
        return { outcome: { case: "receipt" as const, value: { position: {}, acceptTime: {} } } };
      }),
    })),
  );
  return { ...createWeirClient({ transport, schemas }), published };
}

describe.each([
  ["a publisher", realClient],
  ["the test client's publisher", () => createTestClient({ schemas })],
])("%s", (_, createClient) => {
  test("gives a receipt that survives JSON, like that of publish", async () => {
    const weir = createClient();
    await using publisher = weir.publisher();
    const receipt = await publisher.publish(PAID);
    expect(JSON.parse(JSON.stringify(receipt))).toEqual(receipt);
    expect(receipt.position.offset).toBe("0");
  });

  test("takes plain events beside messages, and fills in the id and time", async () => {
    const weir = createClient();
    await using publisher = weir.publisher();
    const time = "2000-01-01T00:00:00Z";
    await publisher.publish(PAID);
    await publisher.publish(cloudEvent({ ...PAID, id: "2", time: new Date() }, { schemas }));
    expect(weir.published).toMatchObject([
      { id: UUID, time: expect.toSatisfy((text: string) => text > time), dataJson: '{"cents":5}' },
      { id: "2", dataJson: '{"cents":5}' },
    ]);
  });

  test("refuses an invalid one as it refuses any event", async () => {
    const weir = createClient();
    const refused: PublishError[] = [];
    await using publisher = weir.publisher({ onRefused: (error) => refused.push(error) });
    const results = await Promise.allSettled([
      // @ts-expect-error -- The data does not fit the type.
      publisher.publish({ ...PAID, data: { cents: "many" } }),
      // @ts-expect-error -- The key is misspelt.
      publisher.publish({ ...PAID, subjct: "a" }),
      // @ts-expect-error -- The source is missing.
      publisher.publish({ type: "paid", data: PAID.data }),
    ]);
    expect(results).toEqual(refused.map((reason) => ({ status: "rejected", reason })));
    expect(refused).toMatchObject([
      {
        reason: "SCHEMA_MISMATCH",
        message: expect.stringContaining("data.cents"),
        event: { type: "paid", attributes: {} },
      },
      { reason: "INVALID_ATTRIBUTES", message: expect.stringContaining('Unknown key "subjct"') },
      { reason: "INVALID_ATTRIBUTES", message: expect.stringContaining("source must be a string") },
    ]);
    expect(weir.published).toEqual([]);
    // A program that names the type without its events still compiles.
    publisher satisfies Publisher;
  });
});
