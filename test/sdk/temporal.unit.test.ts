import { createRouterTransport } from "@connectrpc/connect";
import { describe, expect, test } from "vitest";

import { TailService } from "../../sdk/gen/weir/v1/tail_pb.ts";
import { SubscriptionService } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { attributeOf, cloudEvent, createWeirClient, PostponeDelivery } from "../../sdk/index.ts";
import { recordEventStatement } from "../../sdk/outbox.ts";
import { readDeclaration } from "../../sdk/subscriptions/declaration.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";

// These tests are not beside the code, because the SDK is compiled without the types of Temporal.

const TEXT = "2026-11-01T09:30:00.123456789Z";
const TIMESTAMP = { seconds: 1_793_525_400n, nanos: 123_456_789 };
const INSTANT = Temporal.Instant.from(TEXT);
const EVENT = { id: "1", source: "/shop", type: "t" };

describe.each([
  ["an Instant", INSTANT],
  ["a ZonedDateTime", INSTANT.toZonedDateTimeISO("Asia/Kathmandu")],
])("%s", (_, time) => {
  test("is an event's time or an extension, with all its digits", () => {
    const event = cloudEvent({ ...EVENT, time, extensions: { paid: time } });
    expect([attributeOf(event, "time"), attributeOf(event, "paid")]).toEqual([TEXT, TEXT]);
  });

  test("is the time of an event in the outbox", () => {
    expect(recordEventStatement({ ...EVENT, time }).values).toContain(TEXT);
  });

  test("is the start of a declared subscription", () => {
    expect(readDeclaration("a", { startTime: time }).request.startTime).toMatchObject(TIMESTAMP);
  });

  test("is a time in a request from JavaScript", async () => {
    const received = Promise.withResolvers<unknown>();
    const transport = createRouterTransport(({ rpc }) =>
      rpc(SubscriptionService.method.createSubscription, ({ startTime }) => {
        received.resolve(startTime);
        return {};
      }),
    );
    await createWeirClient({ transport }).subscriptions.createSubscription({ startTime: time as never });
    expect(await received.promise).toMatchObject(TIMESTAMP);
  });

  test("is the start of a tail", async () => {
    const stop = new AbortController();
    const starts: unknown[] = [];
    const transport = createRouterTransport(({ rpc }) =>
      rpc(TailService.method.tailEvents, async function* ({ start }) {
        starts.push(start.value);
        stop.abort();
        yield {};
      }),
    );
    await Array.fromAsync(createWeirTailClient({ transport }).tail({ fromTime: time, signal: stop.signal }));
    expect(starts).toMatchObject([TIMESTAMP]);
  });

  test("postpones a delivery until the next whole millisecond", () => {
    expect(new PostponeDelivery({ until: time }).until).toEqual(new Date("2026-11-01T09:30:00.124Z"));
  });
});

test("a time before 1970 keeps its digits", () => {
  const text = "1969-12-31T23:59:58.000000001Z";
  expect(attributeOf(cloudEvent({ ...EVENT, time: Temporal.Instant.from(text) }), "time")).toBe(text);
});

test("a Temporal value without a time zone is refused", () => {
  const time = Temporal.PlainDateTime.from("2026-11-01T09:30");
  // @ts-expect-error The types refuse it too.
  expect(() => cloudEvent({ ...EVENT, time })).toThrow("a Temporal.Instant or ZonedDateTime");
  // @ts-expect-error The types refuse it too.
  expect(() => new PostponeDelivery({ until: time })).toThrow(TypeError);
});
