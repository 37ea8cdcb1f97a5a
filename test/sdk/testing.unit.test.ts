import { Webhook } from "standardwebhooks";
import { afterEach, describe, expect, expectTypeOf, test, vi } from "vitest";

import { generateSigningKey } from "#destinations/webhook/signing.ts";

import { cloudEvent, Stage } from "../../sdk/index.ts";
import { createTestClient, type SignOptions, signWebhook } from "../../sdk/testing.ts";
import { verifyWebhook } from "../../sdk/webhook.ts";

const order = { source: "/shop", type: "placed", data: { item: "Käse" } } as const;
const message = (id: string) => cloudEvent({ ...order, id, time: new Date() });
const { secret } = generateSigningKey("hmac");

afterEach(() => void vi.useRealTimers());

describe("the test client", () => {
  test("records at once and in call order, by a fake clock and without timers", async () => {
    vi.useFakeTimers({ now: 0 });
    const weir = createTestClient();
    await using publisher = weir.publisher({ lingerMs: 1_000 });
    await publisher.ready();
    const results = Promise.all([
      weir.ingest.createEvent({ event: message("a"), waitFor: Stage.STORED }),
      publisher.publish(message("b")),
      weir.publish({ ...order, id: "b" }),
    ]);
    expect(weir.published).toMatchObject(
      ["a", "b", "b"].map((id) => ({ ...order, id, receiveTime: "1970-01-01T00:00:00.000Z" })),
    );
    expect(vi.getTimerCount()).toBe(0);
    expect(await results).toMatchObject([
      { receipt: { stage: Stage.STORED } },
      { position: { offset: "1" } },
      { position: { offset: "2" } },
    ]);
  });

  test("reports what a publisher refuses, and records none of it", async () => {
    const weir = createTestClient({ limits: { idBytes: 3 } });
    const reasons: string[] = [];
    const publisher = weir.publisher({ onRefused: ({ reason }) => void reasons.push(reason) });
    void publisher.publish(message("long"));
    void publisher.publish({ ...message("a"), id: "\ud800" });
    void publisher.publish(message("a"), { signal: AbortSignal.abort() });
    await publisher.close();
    void publisher.publish(message("a"));
    await publisher.flush();
    expect(reasons).toEqual(["TOO_LARGE", "INVALID_ATTRIBUTES", "CANCELLED", "CLOSED"]);
    expect(weir.published).toEqual([]);
  });

  test("fails other calls without retrying, and rejects unknown options", async () => {
    vi.useFakeTimers();
    const weir = createTestClient();
    await expect(weir.get("events/a:b")).rejects.toThrow("To test GetEvent, use a real Weir");
    await expect(weir.consume("orders", () => {})).rejects.toThrow("use a real Weir");
    await expect(Array.fromAsync(weir.tail())).rejects.toThrow("use a real Weir");
    expect(() => createTestClient({ limits: { bytes: 1 } as object })).toThrow('Unknown key "bytes"');
  });
});

test("both functions follow the types of the events", async () => {
  type Events = { placed: { item: string }; paid: { amount: number } };
  const weir = createTestClient<Events>();
  // @ts-expect-error The data is that of another type.
  await weir.publish({ ...order, type: "paid" });
  // @ts-expect-error The data is that of another type.
  await signWebhook<Events>({ ...order, type: "paid" }, { secret });
  expect(weir.published).toHaveLength(1);
  for (const { type, data } of weir.published)
    if (type === "paid") expectTypeOf(data).toEqualTypeOf<Events["paid"]>();
});

describe("signWebhook", () => {
  test.each([
    [{}, "application/cloudevents+json", order.data],
    [{ format: "json" }, "application/json", order.data],
    [{ format: "thin" }, "application/cloudevents+json", undefined],
    [{ format: "template", template: '{"data": "${data.item}"}' }, "application/json", "Käse"],
  ] as const)("with %j passes the reference library under a fake clock", async (options, type, data) => {
    vi.useFakeTimers({ now: 1e12 });
    const { body, headers } = await signWebhook(order, { secret, ...options });
    expect(headers["content-type"]).toContain(type);
    expect((new Webhook(secret).verify(body, headers) as { data?: unknown }).data).toEqual(data);
  });

  test("keeps a binary payload", async () => {
    const options = { secret, format: "binary" } as const;
    const signed = await signWebhook(
      { ...order, data: new Uint8Array([0xff]) },
      { ...options, webhookId: "a" },
    );
    expect(await verifyWebhook(new Request("http://localhost/", signed), options)).toMatchObject({
      type: "placed",
      webhookId: "a",
      dataBase64: "/w==",
    });
  });

  test.each([
    [{ secret: "test" }, "whsec_ followed by base64"],
    [{ secret: `whpk_${btoa("k".repeat(32))}` }, "A public key cannot sign"],
    [{ format: "xml" }, "format must be one of"],
    [{ template: "{}" }, "Set both"],
    [{ id: "a" }, 'Unknown key "id"'],
  ])("rejects %j", async (options, text) => {
    await expect(signWebhook(order, { secret, ...options } as SignOptions)).rejects.toThrow(text);
  });
});
