import { create, type DescMessage, type DescMethod } from "@bufbuild/protobuf";
import { Code, ConnectError, createRouterTransport } from "@connectrpc/connect";
import { beforeEach, describe, expect, test } from "vitest";
import { ErasureSchema } from "../../sdk/gen/weir/admin/v1/erasure_pb.ts";
import { RetrySelectedDeliveriesRequestSchema } from "../../sdk/gen/weir/v1/delivery_pb.ts";
import { ReceiptSchema } from "../../sdk/gen/weir/v1/event_pb.ts";
import { SubscriptionSchema, type SubscriptionService } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { cloudEvent, createWeirClient, IngestService } from "../../sdk/node.ts";
import { createTransport } from "../../sdk/rpc/transport.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";
import { createTestClient } from "../../sdk/testing.ts";
import { loadMethods } from "../support/sdk/methods.ts";

const EVENT = { id: "1", source: "/shop", type: "t", time: new Date() };
const SUBSCRIPTION = create(SubscriptionSchema, { name: "subscriptions/a" });

// oxlint-disable-next-line typescript/no-explicit-any -- The tests call the clients as a JavaScript program does.
type Untyped = any;

let sent: string[];
let options: Parameters<typeof createWeirClient>[0];
let weir: Untyped;

beforeEach(() => {
  sent = [];
  const refuse = ({ localName }: DescMethod): Promise<never> => {
    sent.push(localName);
    return Promise.reject(new ConnectError("sent", Code.PermissionDenied));
  };
  options = {
    transport: {
      unary: refuse,
      async stream(method, _signal, _timeoutMs, _header, input) {
        if (method.methodKind === "server_streaming") await input[Symbol.asyncIterator]().next();
        return await refuse(method);
      },
    },
  };
  weir = createWeirClient(options);
});

const first = (events: AsyncIterable<unknown>): Promise<unknown> => events[Symbol.asyncIterator]().next();
const subscribe = (subscription: unknown): Promise<unknown> =>
  weir.subscriptions.createSubscription({ subscription });
const pull = (value: object): object => ({ case: "pull", value });

const restart = async (request: object): Promise<unknown> =>
  (await weir.admin()).consumers.restartConsumer(request);
const webhook = { case: "webhook", value: { headers: { filters: "a" } } };

test.each<[string, () => unknown]>([
  [
    'Unknown key "filter" in request. Did you mean request.subscription.filter?',
    () => weir.subscriptions.createSubscription({ filter: "a", subscription: {} }),
  ],
  ["Did you mean request.readOnly?", () => weir.tenants.createTenantToken({ parent: "a", readonly: true })],
  ['"filter" in request. Expected an object', () => weir.tenants.createTenantToken({ filter: "a" })],
  ["Did you mean request.subscriptionId?", () => subscribe({ subscriptionId: "a" })],
  [
    "Did you mean request.subscription.destination.value.maxPerSecond?",
    () => subscribe({ destination: pull({}), max_per_second: 5 }),
  ],
  [
    "destination. Did you mean request.subscription.destination.value.lease?",
    () => subscribe({ destination: { ...pull({}), lease: {} } }),
  ],
  [
    "value. Did you mean request.subscription.ordered?",
    () => subscribe({ destination: pull({ ordered: true }) }),
  ],
  ['Did you mean request.subscription.destination = { case: "pull", value }?', () => subscribe({ pull: {} })],
  [
    "destination has the wrong form. Expected { case, value }, where case is webhook or pull or sqs",
    () => subscribe({ destination: { case: "poll", value: {} } }),
  ],
  ["destination has the wrong form", () => subscribe({ destination: { value: {} } })],
  ["destination has the wrong form", () => subscribe({ destination: "pull" })],
  ["Did you mean request.subscription.retry?", () => subscribe({ retries: {} })],
  ["Did you mean request.subscription.filter?", () => subscribe({ ...SUBSCRIPTION, fitler: "a" })],
  [
    "Did you mean request.events[1].type?",
    () => weir.ingest.batchCreateEvents({ events: [{}, { tpye: "b" }] }),
  ],
  [
    "Did you mean request.event.attributes[time].attr?",
    () => weir.ingest.createEvent({ event: { attributes: { time: { atr: {} } } } }),
  ],
  ['Did you mean request.target = { case: "earliest", value }?', () => restart({ earliest: true })],
  [
    "request has the wrong form. Expected an object with any of: filter, ",
    () => weir.search.searchEvents("a"),
  ],
  ['"filters" in request', () => first(weir.search.exportEvents({ filters: "a" }))],
  ['"overdue" in request', () => weir.deliveries.cancelDeliveries({ all: true, overdue: false })],
  ['"dryRun" in request', () => weir.subscriptions.deleteSubscription({ name: "a", dryRun: true })],
  ['"dryRun" in request', () => weir.subscriptions.deleteSubscription({ ...SUBSCRIPTION, dryRun: true })],
  [
    '"selection" in request',
    () =>
      weir.deliveries.retryWaitingDeliveries(create(RetrySelectedDeliveriesRequestSchema, { selection: {} })),
  ],
  [
    '"timeout". Expected an object with any of: signal, timeoutMs',
    () => weir.search.getEvent({}, { timeout: 5 }),
  ],
  ["Expected an object with any of: signal", () => weir.search.getEvent({}, new AbortController().signal)],
  ['"etag"', () => weir.subscriptions.deleteSubscription({ name: "a" }, { etag: "b" })],
  ['"timeout"', async () => (await weir.admin()).status.getStatus({}, { timeout: 5 })],
  ['"timeout"', () => first(weir.ingest.streamEvents((async function* () {})(), { timeout: 5 }))],
  ['"apiKey"', () => createWeirClient({ ...options, apiKey: "a" } as never)],
  ['"filters"', () => createWeirTailClient(options).tail({ filters: "a" } as never)],
  ['"linger"', () => weir.publisher({ linger: 0 })],
  ['"timeoutMs"', () => weir.publisher().publish(EVENT, { timeoutMs: 5 })],
  ['"idempotency_key"', () => cloudEvent({ ...EVENT, idempotency_key: "a" } as never)],
  ['"linger"', () => (createTestClient() as Untyped).publisher({ linger: 0 })],
  ['"timeoutMs"', () => (createTestClient() as Untyped).publisher().publish(EVENT, { timeoutMs: 5 })],
  ['"wait_for"', () => (createTestClient() as Untyped).ingest.createEvent({ event: {}, wait_for: 1 })],
])("nothing is sent, and the TypeError says: %s (%#)", async (message, call) => {
  await expect(async () => await call()).rejects.toMatchObject({
    name: "TypeError",
    message: expect.stringContaining(message),
  });
  expect(sent).toEqual([]);
});

test("a publisher refuses a message with an unknown key", async () => {
  await expect(weir.publisher().publish({ ...cloudEvent(EVENT), subject: "a" })).rejects.toMatchObject({
    outcome: "refused",
    message: expect.stringContaining('Unknown key "subject" in event'),
  });
});

test("a stream ends at a request with an unknown key, after the earlier ones", async () => {
  const transport = createRouterTransport(({ rpc }) =>
    rpc(IngestService.method.streamEvents, async function* (requests) {
      yield { credit: 2 };
      for await (const { event } of requests) sent.push(event!.id);
    }),
  );
  const requests = (async function* () {
    yield { event: cloudEvent(EVENT) };
    yield { event: cloudEvent({ ...EVENT, id: "2" }), sequense: 1n };
  })();
  await expect(
    Array.fromAsync(createWeirClient({ transport }).ingest.streamEvents(requests)),
  ).rejects.toThrow("Did you mean request.sequence?");
  expect(sent).toEqual(["1"]);
});

test.each<[string, () => Promise<unknown>]>([
  [
    "a key without a value",
    () => weir.deliveries.cancelDeliveries({ filters: undefined, names: null }, { timeout: undefined }),
  ],
  ["an option without a value", () => first(weir.list({ filters: undefined }, { timeout: null }))],
  ["a message", () => subscribe({ ...create(SubscriptionSchema), $unknown: [] })],
  ["a resource", () => weir.subscriptions.deleteSubscription(SUBSCRIPTION)],
  [
    "a resource with a field of the request",
    () => weir.subscriptions.deleteSubscription({ ...SUBSCRIPTION, validateOnly: true }),
  ],
  ["a resource from another file", () => weir.search.getEvent(create(ReceiptSchema, { name: "a" }))],
  [
    "an erasure that is itself a dry run",
    async () => (await weir.admin()).erasures.cancelErasure(create(ErasureSchema, { dryRun: true })),
  ],
  ["the keys of a map", () => subscribe({ destination: webhook })],
  ["a tail's own options", () => first(createWeirTailClient(options).tail({ withPreview: true, last: 1 }))],
  ["a plain event", () => weir.publish(EVENT)],
])("a call is sent with %s", async (_, call) => {
  await expect(call()).rejects.toThrow("sent");
});

test("an error never has the key's value", async () => {
  await expect(weir.subscriptions.rotateSecret({ secrets: "whsec_1" })).rejects.toThrow(
    new TypeError('Unknown key "secrets" in request. Did you mean request.secret?'),
  );
});

describe("every method of the API", async () => {
  const methods = await loadMethods();
  const call = (method: DescMethod, request: unknown): Promise<unknown> =>
    createTransport(options).unary(
      method as typeof SubscriptionService.method.getSubscription,
      undefined,
      0,
      undefined,
      request as never,
    );

  test("refuses an unknown key", async () => {
    for (const method of methods) await expect(call(method, { onlyThese: false })).rejects.toThrow(TypeError);
    expect(sent).toEqual([]);
  });

  test("knows each field of its request by its name in the API's definition", async () => {
    const schemas = new Set<DescMessage>(methods.map(({ input }) => input));
    for (const { fields } of schemas)
      for (const { message } of fields) if (message?.typeName.startsWith("weir.")) schemas.add(message);
    for (const input of schemas)
      for (const { name, localName } of input.fields.filter((field) => field.name !== field.localName))
        await expect(call({ ...methods[0]!, input }, { [name]: "a" })).rejects.toThrow(
          new RegExp(`"${name}" in request. Did you mean .*\\b${localName}\\b`),
        );
  });
});
