import { create } from "@bufbuild/protobuf";
import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { createRouterTransport } from "@connectrpc/connect";
import { beforeEach, expect, test } from "vitest";
import { IngestService } from "../gen/weir/v1/ingest_pb.ts";
import { SubscriptionSchema, SubscriptionService } from "../gen/weir/v1/subscription_pb.ts";
import { createWeirClient } from "../node.ts";

const DATE = new Date(1_800_000_000_250);
const TIME = { seconds: 1_800_000_000n, nanos: 250_000_000 };

let received: unknown[] = [];
beforeEach(() => void (received = []));

const transport = createRouterTransport(({ rpc }) => {
  rpc(SubscriptionService.method.createSubscription, (request) => {
    received.push(request);
    return {};
  });
  rpc(IngestService.method.batchCreateEvents, ({ events }) => {
    received.push(...events);
    return { results: [{ outcome: { case: "receipt", value: {} } }] };
  });
  rpc(IngestService.method.streamEvents, async function* (requests) {
    yield { credit: 1 };
    for await (const { event } of requests) received.push(event);
  });
});
const weir = createWeirClient({ transport });

/** Calls as a JavaScript program does, without the compiler's checks. */
const subscribe = (request: object): Promise<unknown> => weir.subscriptions.createSubscription(request);

async function drain(responses: AsyncIterable<unknown>): Promise<void> {
  for await (const response of responses) expect(response).toBeDefined();
}

class Opaque {
  get hours(): number {
    return 24;
  }
}

test.each([DATE, TIME])("the time %o arrives", async (startTime) => {
  await subscribe(Object.freeze({ subscriptionId: "a", startTime }));
  expect(received).toMatchObject([{ subscriptionId: "a", startTime: TIME }]);
});

test("a duration arrives in each form that protobuf-es reads correctly", async () => {
  const delays = [durationFromMs(1000), { seconds: 2n }, { seconds: 3 }, { seconds: "4" }, {}];
  await subscribe({ subscription: { retry: { delays: Object.freeze(delays) } }, startTime: null });
  const expected = [1n, 2n, 3n, 4n, 0n].map((seconds) => ({ seconds }));
  expect(received).toMatchObject([{ subscription: { retry: { delays: expected } } }]);
});

const NEITHER = [
  0,
  5000,
  5n,
  "",
  "24h",
  DATE.toISOString(),
  false,
  [],
  new Date(NaN),
  new Opaque(),
  { hours: 24 },
  { minutes: 1, seconds: 30 },
  { seconds: 1.5 },
  { seconds: "" },
  { seconds: DATE },
];

test("any other time is a TypeError that says what to write, and nothing is sent", async () => {
  const message =
    'request.startTime must be a valid Date, a Temporal.Instant or ZonedDateTime, or a Timestamp, such as new Date("2026-01-31T12:00:00Z")';
  for (const startTime of [...NEITHER, durationFromMs(1)])
    await expect(subscribe({ startTime })).rejects.toEqual(new TypeError(message));
  expect(received).toEqual([]);
});

test("so is any other duration, also in a list or in a copy of a message", async () => {
  const advice = "must be a Duration in whole seconds and nanos, such as { seconds: 3600n } for an hour";
  for (const delay of [...NEITHER, DATE, timestampFromMs(1)]) {
    for (const [path, subscription] of [
      ["delay", { delay }],
      ["delay", { ...create(SubscriptionSchema), delay }],
      ["retry.delays[1]", { retry: { delays: [{}, delay] } }],
    ] as const)
      await expect(subscribe({ subscription })).rejects.toEqual(
        new TypeError(`request.subscription.${path} ${advice}`),
      );
  }
  await expect(subscribe({ subscription: { retry: { delays: { seconds: 5n } } } })).rejects.toThrow(
    "delays must be an array",
  );
  expect(received).toEqual([]);
});

test.each<[string, (event: never) => Promise<unknown>]>([
  ["a batch", (event) => weir.ingest.batchCreateEvents({ events: [event] })],
  ["a publisher", (event) => weir.publisher().publish(event)],
  [
    "a stream",
    (event) =>
      drain(
        weir.ingest.streamEvents(
          (async function* () {
            yield { event };
          })(),
        ),
      ),
  ],
])("the time of an event in %s follows the same rules", async (_, send) => {
  const eventAt = (value: unknown): never =>
    ({
      id: "1",
      source: "/a",
      type: "a",
      attributes: { time: { attr: { case: "ceTimestamp", value } } },
    }) as never;
  await send(eventAt(DATE));
  await expect(send(eventAt(new Date(NaN)))).rejects.toThrow(
    "attributes[time].attr.value must be a valid Date",
  );
  expect(received).toMatchObject([eventAt(TIME)]);
});
